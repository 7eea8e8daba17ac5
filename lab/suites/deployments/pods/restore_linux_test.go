package pods

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/lab/harness/fakekubelet"
)

// TestPodsBeginWithAnArchive runs the restore job and then the manifest's pods, and checks that
// every member has the archived data.
func TestPodsBeginWithAnArchive(t *testing.T) {
	if !*withPods {
		t.Skip("takes half a minute; run make suite NAME=test-pods")
	}
	if os.Getenv(programVariable) == "" {
		t.Setenv(programVariable, build(t))
	}
	if !fakekubelet.Isolate(t, podTestTimeout) {
		return
	}
	program := os.Getenv(programVariable)
	s := newSet(t, program, filepath.Join(manifests, "kvorum.yaml"))
	defer func() {
		if t.Failed() {
			s.logs()
		}
	}()
	s.restore(archiveOf(t, program, "greeting", "hello"))
	must(t, s.Scale(s.replicas))
	must(t, s.AwaitReady())
	for i := range s.replicas {
		c, err := client.Open(client.Config{
			Endpoints: []string{"http://" + s.member(i) + "." + s.service + ":2379"},
		})
		must(t, err)
		defer c.Close()
		got, err := c.Range(t.Context(), &pb.RangeRequest{Key: []byte("greeting")})
		must(t, err)
		if len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "hello" {
			t.Errorf("%s: unexpected keys %v", s.member(i), got.Kvs)
		}
		members, err := c.MemberList(t.Context(), true)
		must(t, err)
		if len(members.Members) != s.replicas {
			t.Errorf("%s: unexpected member list %v", s.member(i), members.Members)
		}
	}
}

// archiveOf returns the archive directory of a cluster to which one key was written.
func archiveOf(t *testing.T, program, key, value string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	member := exec.CommandContext(t.Context(), program, "serve", "--data-dir="+t.TempDir(),
		"--archive="+dir)
	must(t, member.Start())
	defer func() {
		_ = member.Process.Signal(os.Interrupt)
		_ = member.Wait()
	}()
	c, err := client.Open(client.Config{Endpoints: []string{"127.0.0.1:2379"}})
	must(t, err)
	defer c.Close()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for written := false; ; {
		if !written {
			_, err := c.Put(t.Context(), &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
			written = err == nil
		} else if out, err := exec.CommandContext(t.Context(), program, "archive", "status", "-o",
			"json", dir).Output(); err == nil && strings.Contains(string(out), `"revision":2,`) {
			return dir
		}
		select {
		case <-tick.C:
		case <-t.Context().Done():
			t.Fatal(t.Context().Err())
		}
	}
}

// restore runs the job from restore.yaml against a directory archive.
func (s *set) restore(archive string) {
	s.t.Helper()
	spec := podOf(s.t, "restore.yaml", "Job")
	c := &spec.Containers[0]
	for i, arg := range c.Args {
		if strings.HasPrefix(arg, "--from=") {
			c.Args[i] = "--from=/archive"
		}
	}
	c.Mounts = append(c.Mounts, fakekubelet.Mount{Name: "archive", Path: "/archive"})
	volume := filepath.Join(s.volumes, s.member(0))
	must(s.t, os.MkdirAll(volume, 0o755))
	p, err := s.node.Start(fakekubelet.Config{
		Name: "kvorum-restore", Namespace: namespace, Spec: spec,
		Volumes: map[string]string{"data": volume, "archive": archive},
	})
	must(s.t, err)
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for !p.States()[0].Done {
		select {
		case <-tick.C:
		case <-s.t.Context().Done():
			s.t.Fatal(s.t.Context().Err())
		}
	}
	if end := p.States()[0]; end.Status != 0 {
		text, _ := os.ReadFile(s.node.Log(namespace, p.Name))
		s.t.Fatalf("restore job exited with %s:\n%s", end.Last, text)
	}
	must(s.t, p.Stop())
}
