package main

import (
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/kvorum/kvorum/internal/cli"
	"github.com/kvorum/kvorum/internal/util/buildinfo"
)

// manifest holds the fields of a Kubernetes object that the tests read.
type manifest struct {
	Kind     string
	Metadata struct{ Name string }
	Spec     struct {
		ServiceName              string `yaml:"serviceName"`
		PublishNotReadyAddresses bool   `yaml:"publishNotReadyAddresses"`
		Selector                 map[string]any
		Ports                    []struct {
			Name string
			Port int
		}
		Replicas             int
		Template             struct{ Spec podSpec }
		VolumeClaimTemplates []struct{ Metadata struct{ Name string } } `yaml:"volumeClaimTemplates"`
	}
}

type podSpec struct {
	Containers []struct {
		Args  []string
		Env   []struct{ Name string }
		Ports []struct {
			Name          string
			ContainerPort int `yaml:"containerPort"`
		}
		VolumeMounts []struct {
			Name      string
			MountPath string `yaml:"mountPath"`
		} `yaml:"volumeMounts"`
	}
}

func readManifests(t *testing.T, name string) map[string]manifest {
	t.Helper()
	out := make(map[string]manifest)
	for documents := yaml.NewDecoder(strings.NewReader(deployFile(t, name))); ; {
		var m manifest
		err := documents.Decode(&m)
		if errors.Is(err, io.EOF) {
			return out
		}
		if err != nil {
			t.Fatal(err)
		}
		out[m.Kind+"/"+m.Metadata.Name] = m
	}
}

// TestChartVersion checks that the chart's appVersion is the current version.
func TestChartVersion(t *testing.T) {
	var chart struct {
		AppVersion string `yaml:"appVersion"`
	}
	if err := yaml.Unmarshal([]byte(deployFile(t, "chart/Chart.yaml")), &chart); err != nil ||
		chart.AppVersion != buildinfo.Version {
		t.Errorf("the chart is for version %q, this is %s: %v", chart.AppVersion,
			buildinfo.Version, err)
	}
}

// TestKubernetesManifest parses the pods' command line as kvorum serve does, and checks that the
// services and ports match the listen addresses.
func TestKubernetesManifest(t *testing.T) {
	all := readManifests(t, "kubernetes/kvorum.yaml")
	set := all["StatefulSet/kvorum"]
	names, clients := all["Service/"+set.Spec.ServiceName], all["Service/kvorum"]
	if !names.Spec.PublishNotReadyAddresses || len(clients.Spec.Ports) != 1 {
		t.Fatalf("services %+v, %+v", names.Spec, clients.Spec)
	}
	pod := set.Spec.Template.Spec.Containers[0]
	args := strings.NewReplacer("$(POD_NAME)", "kvorum-0", "$(POD_NAMESPACE)", "here").
		Replace(strings.Join(pod.Args[1:], " "))
	t.Setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
	t.Setenv("KUBERNETES_SERVICE_PORT", "1")
	flags, member, err := parseServe(strings.Fields(args)...)
	if err != nil || pod.Args[0] != "serve" || strings.Contains(args, "$") {
		t.Fatalf("%s: %v", args, err)
	}
	if flags.Int("bootstrap-expect") != set.Spec.Replicas ||
		flags.Text("discover") != "dns:"+names.Metadata.Name {
		t.Errorf("%d members at %s, want %d", flags.Int("bootstrap-expect"), flags.Text("discover"),
			set.Spec.Replicas)
	}
	for _, url := range append(slices.Clone(member.Server.AdvertiseClientURLs),
		member.Server.InitialCluster["kvorum-0"]...) {
		if !strings.Contains(url, "://kvorum-0."+names.Metadata.Name+".here.svc:") {
			t.Errorf("the member advertises %s", url)
		}
	}
	if mount := pod.VolumeMounts[0]; mount.MountPath != member.Server.DataDir ||
		mount.Name != set.Spec.VolumeClaimTemplates[0].Metadata.Name {
		t.Errorf("the data directory is %s, but the mount is %+v", member.Server.DataDir, mount)
	}
	listens := map[string]string{
		"client": member.Clients[0].Port(), "peer": member.Peers[0].Port(),
		"metrics": member.Metrics[0].Port(),
	}
	for _, p := range pod.Ports {
		if port := listens[p.Name]; port != strconv.Itoa(p.ContainerPort) {
			t.Errorf("the port %s is %d, but the member listens on %s", p.Name, p.ContainerPort,
				port)
		}
	}
}

// TestRestoreManifest checks that the job restores into the first pod's volume, with that pod's
// member identity.
func TestRestoreManifest(t *testing.T) {
	set := readManifests(t, "kubernetes/kvorum.yaml")["StatefulSet/kvorum"].Spec
	all := readManifests(t, "kubernetes/restore.yaml")
	pod := all["Job/kvorum-restore"].Spec.Template.Spec.Containers[0]
	found, rest, err := cli.Kvorum.Root().Find(pod.Args)
	if err == nil {
		err = found.ParseFlags(rest)
	}
	if err != nil || found.Name() != "restore" {
		t.Fatalf("%q: %v", pod.Args, err)
	}
	const name = "kvorum-0"
	for flag, want := range map[string]string{
		"name": name, "data-dir": pod.VolumeMounts[0].MountPath, "initial-cluster-token": "kvorum",
		"initial-cluster": name + "=https://" + name + "." + set.ServiceName + ".default.svc:2380",
	} {
		if got := found.Flag(flag).Value.String(); got != want {
			t.Errorf("--%s is %s, want %s", flag, got, want)
		}
	}
	volume := set.VolumeClaimTemplates[0].Metadata.Name + "-" + name
	if _, found := all["PersistentVolumeClaim/"+volume]; !found {
		t.Errorf("no claim for the volume %s", volume)
	}
}
