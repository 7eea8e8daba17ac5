package chart

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/v2/loader"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"sigs.k8s.io/yaml"

	"github.com/kvorum/kvorum/internal/node/config"
)

const (
	chartDir = "../../deploy/chart"
	manifest = "../../deploy/kubernetes/kvorum.yaml"
)

var write = flag.Bool("write", false, "regenerate the manifest")

// kinds lists the chart's object kinds in creation order.
var kinds = []struct {
	name string
	new  func() any
}{
	{"ServiceAccount", func() any { return new(corev1.ServiceAccount) }},
	{"Role", func() any { return new(rbacv1.Role) }},
	{"RoleBinding", func() any { return new(rbacv1.RoleBinding) }},
	{"Secret", func() any { return new(corev1.Secret) }},
	{"ConfigMap", func() any { return new(corev1.ConfigMap) }},
	{"Service", func() any { return new(corev1.Service) }},
	{"PodDisruptionBudget", func() any { return new(policyv1.PodDisruptionBudget) }},
	{"NetworkPolicy", func() any { return new(networkingv1.NetworkPolicy) }},
	{"StatefulSet", func() any { return new(appsv1.StatefulSet) }},
	{"Job", func() any { return new(batchv1.Job) }},
	// Custom resources are not validated.
	{"Certificate", func() any { return new(map[string]any) }},
	{"PodMonitor", func() any { return new(map[string]any) }},
	{"PrometheusRule", func() any { return new(map[string]any) }},
}

// object is a rendered Kubernetes object.
type object struct {
	kind, text string
	value      any
}

// render renders the chart as "helm install kvorum" would. It fails the test on unknown fields.
func render(t *testing.T, values string) (out []object, notes string) {
	t.Helper()
	return newCluster(t).renderObjects(values)
}

func (c *cluster) renderObjects(values string) (out []object, notes string) {
	t := c.t
	t.Helper()
	files, err := c.render(values)
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range files {
		if strings.HasSuffix(name, "NOTES.txt") {
			notes = text
			continue
		}
		for _, document := range regexp.MustCompile(`(?m)^---\n`).Split(text, -1) {
			if o, ok := decode(t, name, document); ok {
				out = append(out, o)
			}
		}
	}
	slices.SortStableFunc(out, func(a, b object) int {
		return kindOrder(a.kind) - kindOrder(b.kind) + strings.Compare(a.text, b.text)/2
	})
	return out, notes
}

func kindOrder(kind string) int {
	for i, k := range kinds {
		if k.name == kind {
			return 2 * i
		}
	}
	return -1
}

func decode(t *testing.T, file, document string) (object, bool) {
	t.Helper()
	var head struct{ Kind string }
	if err := yaml.Unmarshal([]byte(document), &head); err != nil {
		t.Fatalf("%s: %v\n%s", file, err, document)
	}
	if head.Kind == "" {
		return object{}, false
	}
	at := kindOrder(head.Kind)
	if at < 0 {
		t.Fatalf("%s: unknown kind %s; add it to kinds", file, head.Kind)
	}
	o := object{head.Kind, strings.TrimSpace(document) + "\n", kinds[at/2].new()}
	if err := yaml.UnmarshalStrict([]byte(document), o.value); err != nil {
		t.Errorf("%s: %v\n%s", file, err, document)
	}
	return o, true
}

// manifestHead is the usage comment at the top of the manifest.
const manifestHead = `# Three members, generated from deploy/chart by "make generate". Build the image
# (make images), and set its name below. Create the certificate that protects the peer port, with
# your namespace in place of "default", and then the cluster:
#
#   openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 36500 \
#     -subj /CN=kvorum-members -keyout tls.key -out tls.crt \
#     -addext 'subjectAltName=DNS:kvorum-members,DNS:*.kvorum-members.default.svc'
#   kubectl create secret generic kvorum-peer --from-file=tls.crt,tls.key,ca.crt=tls.crt
#   kubectl apply -f deploy/kubernetes/kvorum.yaml
#   kubectl exec kvorum-0 -- /kvorum status
#
# If the cluster already runs without that certificate, first apply a copy of this file in which
# both peer URLs start with http://, and wait for the rollout.
#
# Clients in the same namespace can connect to http://kvorum:2379. To scale the cluster:
#
#   kubectl scale statefulset kvorum --replicas 5
`

// TestManifest checks that the plain manifest matches the rendered chart.
func TestManifest(t *testing.T) {
	// Users upgrade by applying the new manifest, which must not turn autopilot or the shares on.
	// Its certificate is its own CA, so it needs no check of a peer's address.
	objects, _ := helmTemplate(t).renderObjects(`{autopilot: false, kubernetesShares: false,
tls: {peerSecret: kvorum-peer}, flags: {peer-skip-client-san-verification: true}}`)
	want := manifestHead
	for _, o := range objects {
		want += "---\n" + o.text
	}
	if *write {
		if err := os.WriteFile(manifest, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	have, err := os.ReadFile(manifest)
	if err != nil || string(have) != want {
		t.Errorf("%s does not match the rendered chart: run make generate (%v)", manifest, err)
	}
}

// TestValues renders the chart with various values and checks that every field exists and that
// kvorum serve accepts the arguments.
func TestValues(t *testing.T) {
	for values, wants := range map[string][]string{
		"": {"--bootstrap-expect=3", "--listen-client-urls=http://0.0.0.0:2379"},
		"{replicas: 1, flags: {quota-backend-bytes: 4294967296}}": {
			"--bootstrap-expect=1", "--quota-backend-bytes=4294967296",
		},
		"{replicas: 5, tls: {secret: mine, clientCertAuth: true}}": {
			"--bootstrap-expect=3", "--listen-peer-urls=https://0.0.0.0:2380",
			"--trusted-ca-file=/tls/ca.crt", "secretName: mine",
		},
		`{logicalClusters: {ports: [24001], serverNames: ["*.kv"]}, tls: {certManager: {issuer: a}}}`: {
			"{name: logical-24001, port: 24001}", `- "*.kv"`,
		},
		"tls: {certManager: {issuer: ours, issuerKind: ClusterIssuer}}": {
			"secretName: kvorum-tls", `"*.kvorum-members.default.svc"`, "kind: ClusterIssuer",
		},
		`{tls: {secret: mine}, joinUserSecret: root, load: {clients: 8, mix: "put=1"}, replicas: 2,
archive: {place: "s3://b/p/?region=r", secret: keys}}`: {
			"--archive=s3://b/p/default/kvorum?region=r", "secretRef: {name: keys}",
			"name: kvorum-load-1",
			"--clients=8", "--mix=put=1", "name: KVORUM_USER",
			"https://kvorum-0.kvorum-members.default.svc:2379," +
				"https://kvorum-1.kvorum-members.default.svc:2379",
		},
		`{archive: {place: "s3://b", credentialsFileSecret: keys}, tls: {secret: mine},
extraEnv: [{name: AWS_CA_BUNDLE, value: /ca/ca.crt}],
extraVolumes: [{name: ca, configMap: {name: ca}}],
extraVolumeMounts: [{name: ca, mountPath: /ca}], flags: {archive-key: /ca/key}}`: {
			"value: /archive-credentials/credentials", "secretName: keys", "name: AWS_CA_BUNDLE",
		},
		`{replicas: 4, witness: {location: "s3://b/p?region=r", secret: keys}}`: {
			"--bootstrap-expect=2", "--witness=s3://b/p?region=r", "secretRef: {name: keys}",
		},
		"{replicas: 2, witness: {existingClaim: nfs}}": {"--witness=/witness", "claimName: nfs"},
		"serviceAccount: {annotations: {eks.amazonaws.com/role-arn: role}}": {
			"role-arn: role\nautomountServiceAccountToken",
		},
		"{replicas: 5, voters: 1, zoneLabel: a/zone}": {
			"--bootstrap-expect=1", "--statefulset-voters=1", "clusters&exclude=non_learner",
			"metadata.labels['a/zone']",
		},
		"storage: {name: restored}": {"[restored-kvorum-1]", "{name: restored, mountPath: /data}"},
		"tls: {secret: a, peerSecret: b, clientCertAuth: true}": {
			"--trusted-ca-file=/tls/ca.crt", "--peer-trusted-ca-file=/peer-tls/ca.crt",
			"{name: peer-tls, secret: {secretName: b,",
		},
		"{networkPolicy: {enabled: true}, logicalClusters: {ports: [24001]}}": {
			"ports: [{port: 2379}, {port: 2381}, {port: 24001}]",
		},
		"networkPolicy: {enabled: true, clients: [{podSelector: {}}]}": {
			"{app: kvorum-load}}\n        - podSelector: {}",
		},
		"{networkPolicy: null, tls: {secret: a, peerSecret: null, peers: null}}": {
			"--peer-trusted-ca-file=/tls/ca.crt",
		},
		"storage: {name: null}": {
			"[data-kvorum-1]",
		},
		"{userID: auto, canStopTimeoutSeconds: 0}": {
			"{runAsNonRoot: true, seccompProfile", `can-stop-timeout: "0s"`, "PeriodSeconds: 30",
		},
		"{userID: null, canStopTimeoutSeconds: null, voters: null, zoneLabel: null}": {
			"fsGroup: 65532", `can-stop-timeout: "60s"`, "PeriodSeconds: 90",
		},
		"serviceAccount: {name: existing}": {"serviceAccountName: existing"},
		"metrics: {podMonitor: true, rules: true, dashboard: true, labels: {release: stack}}": {
			"alert: KvorumMemberDown", "kind: PodMonitor", `"panels"`,
			"name: kvorum\n  labels:\n    release: stack\nspec:\n  selector",
			"name: kvorum\n" +
				"  labels:\n" +
				"    release: stack\n" +
				"spec:\n" +
				"  # Prometheus alert",
		},
		`{joinUserSecret: root, priorityClassName: high, nodeSelector: {a: b}, podLabels: {c: d},
podAnnotations: {e: f}, tolerations: [{key: k, operator: Exists}], imagePullSecrets: [{name: p}],
storage: {class: fast, size: 1Ti, whenScaled: Delete}, spread: DoNotSchedule,
service: {type: LoadBalancer, annotations: {g: h}}, resources: {limits: {cpu: 2}}}`: {
			"KVORUM_JOIN_USER", "storageClassName: fast", "whenUnsatisfiable: DoNotSchedule",
			"whenScaled: Delete", "type: LoadBalancer", "g: h", "cpu: 2",
		},
	} {
		objects, notes := render(t, values)
		checkRole(t, objects)
		checkServices(t, objects)
		checkRestricted(t, objects)
		text := notes
		for _, o := range objects {
			text += o.text
			if set, ok := o.value.(*appsv1.StatefulSet); ok {
				checkPod(t, set)
			}
		}
		for _, want := range wants {
			if !strings.Contains(text, want) {
				t.Errorf("%s: %q is missing in\n%s", values, want, text)
			}
		}
	}
}

// TestWrongValues checks that Helm rejects invalid values with a specific error.
func TestWrongValues(t *testing.T) {
	for values, want := range map[string]string{
		"replica: 5":                  "additional properties 'replica' not allowed",
		"tls: {secert: a}":            "additional properties 'secert' not allowed",
		"replicas: -1":                "at '/replicas'",
		"replicas: many":              "at '/replicas'",
		"spread: always":              "'ScheduleAnyway', 'DoNotSchedule'",
		"flags: {--name: a}":          "does not match pattern",
		"tls: {clientCertAuth: true}": "set tls.secret or tls.certManager.issuer",
		"tls: {secret: a, certManager: {issuer: b}}": "set only one",
		"archive: {secret: a}":                       "set archive.place",
		"groups: [Alpha]":                            "at '/groups/0'",
		"groups: [a, " + strings.Repeat("g", 46) +
			"]": "is 53 characters long, but the limit is 52",
		"archive: {credentialsFileSecret: a}": "set archive.place",
		"archive: {place: 's3:/b'}":           "write s3://BUCKET/PREFIX",
		"archive: {place: b/p}":               "write s3://BUCKET/PREFIX",
		"archive: {place: 's3://'}":           "write s3://BUCKET/PREFIX",
		"tls: {clientSecret: a}":              "requires TLS",

		"archive: {place: /a, secret: a, credentialsFileSecret: b}": "set only one",

		"serviceAccount: {name: a, annotations: {b: c}}": "annotate the existing account",

		"{logicalClusters: {ports: [24001]}, storage: {whenScaled: Delete}}": "to Retain",

		"logicalClusters: {serverNames: [a]}": "requires cert-manager",

		"witness: {location: /a}":                         "set witness.existingClaim",
		"witness: {secret: a}":                            "set witness.location",
		"witness: {location: 's3://b', existingClaim: c}": "set only one",

		"tls: {peers: false, peerSecret: b}": "remove one of them",
		"networkPolicy: {clients: [{}]}":     "set networkPolicy.enabled",

		"podLabels: {app: web}": "podLabels.app",
	} {
		newCluster(t).reject(values, want)
	}
}

// checkRole checks that the members have exactly the permissions that --statefulset requires.
func checkRole(t *testing.T, objects []object) {
	t.Helper()
	var set *appsv1.StatefulSet
	var role *rbacv1.Role
	var binding *rbacv1.RoleBinding
	for _, o := range objects {
		switch value := o.value.(type) {
		case *appsv1.StatefulSet:
			set = value
		case *rbacv1.Role:
			role = value
		case *rbacv1.RoleBinding:
			binding = value
		}
	}
	want := []rbacv1.PolicyRule{{
		APIGroups: []string{"apps"}, Resources: []string{"statefulsets"},
		ResourceNames: []string{set.Name}, Verbs: []string{"get"},
	}, {
		APIGroups: []string{""}, Resources: []string{"persistentvolumeclaims"},
		ResourceNames: []string{set.Spec.VolumeClaimTemplates[0].Name + "-" + set.Name + "-1"},
		Verbs:         []string{"get"},
	}}
	if !reflect.DeepEqual(role.Rules, want) || binding.RoleRef.Name != role.Name ||
		binding.Subjects[0].Name != set.Spec.Template.Spec.ServiceAccountName {
		t.Errorf("got rules %+v through binding %+v, want %+v", role.Rules, binding, want)
	}
}

// monitoredPort captures the name of the port that Prometheus scrapes.
var monitoredPort = regexp.MustCompile(`podMetricsEndpoints: \[\{port: (\w+)\}\]`)

// checkServices checks that every service port and scraped port is a container port.
func checkServices(t *testing.T, objects []object) {
	t.Helper()
	ports := make(map[string]int32)
	for _, o := range objects {
		if set, ok := o.value.(*appsv1.StatefulSet); ok {
			for _, p := range set.Spec.Template.Spec.Containers[0].Ports {
				ports[p.Name] = p.ContainerPort
			}
		}
	}
	for _, o := range objects {
		if service, ok := o.value.(*corev1.Service); ok {
			for _, p := range service.Spec.Ports {
				// The pods do not declare logical clusters' ports, so adding one restarts nothing.
				logical := p.Name == fmt.Sprint("logical-", p.Port)
				if !logical && ports[p.Name] != p.Port || p.TargetPort.String() != "0" {
					t.Errorf("service %s has port %+v, but the pods have %v", service.Name, p,
						ports)
				}
			}
		}
		if o.kind == "PodMonitor" {
			scraped := monitoredPort.FindStringSubmatch(o.text)
			if scraped == nil || ports[scraped[1]] == 0 {
				t.Errorf("Prometheus scrapes %q, but the pods have %v", scraped, ports)
			}
		}
	}
}

// checkVariables checks that every KVORUM_ variable is documented, either by name or as a flag of
// kvorum serve.
func checkVariables(t *testing.T, c corev1.Container) {
	t.Helper()
	commands := readText(t, "../../docs/reference/cli.md")
	serve := readText(t, "../../docs/reference/configuration.md")
	for _, v := range c.Env {
		own, ok := strings.CutPrefix(v.Name, "KVORUM_")
		flag := "`--" + strings.ToLower(strings.ReplaceAll(own, "_", "-")) + "`"
		if ok && !strings.Contains(commands, v.Name+" ") && !strings.Contains(serve, flag) {
			t.Errorf("%s: unknown environment variable %s", c.Name, v.Name)
		}
	}
}

// checkPod parses the arguments as kvorum serve does, and checks ports, probes and mounts against
// them.
func checkPod(t *testing.T, set *appsv1.StatefulSet) {
	t.Helper()
	c := set.Spec.Template.Spec.Containers[0]
	checkVariables(t, c)
	flags, err := config.Load(config.Input{Dialect: config.Serve, Arguments: c.Args[1:]})
	if err != nil {
		t.Fatalf("%q: %v", c.Args, err)
	}
	listens := map[string]string{
		"client": flags.Text("listen-client-urls"), "peer": flags.Text("listen-peer-urls"),
		"metrics": flags.Text("listen-metrics-urls"),
	}
	for _, p := range c.Ports {
		if !strings.HasSuffix(listens[p.Name], ":"+strconv.Itoa(int(p.ContainerPort))) {
			t.Errorf("port %d is named %s, but that listener is at %s", p.ContainerPort, p.Name,
				listens[p.Name])
		}
		delete(listens, p.Name)
	}
	for _, probe := range []*corev1.Probe{c.StartupProbe, c.LivenessProbe, c.ReadinessProbe} {
		if probe.HTTPGet.Port.String() != "metrics" {
			t.Errorf("a probe uses port %s, want metrics", probe.HTTPGet.Port.String())
		}
	}
	if len(listens) > 0 || flags.Text("statefulset") != set.Name {
		t.Errorf("listeners without a container port: %v; StatefulSet name: %s", listens, set.Name)
	}
	for _, mount := range c.VolumeMounts[1:] { // The first is the volume claim.
		if !slices.ContainsFunc(set.Spec.Template.Spec.Volumes, func(v corev1.Volume) bool {
			return v.Name == mount.Name
		}) {
			t.Errorf("volume %s is mounted but not defined", mount.Name)
		}
	}
	for _, arg := range c.Args {
		_, file, ok := strings.Cut(arg, "=/")
		if ok && !slices.ContainsFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool {
			return strings.HasPrefix("/"+file, m.MountPath)
		}) {
			t.Errorf("%s: path is not on a mounted volume", arg)
		}
	}
}

func TestHelmConventions(t *testing.T) {
	for values, want := range map[string]string{
		"enabled: true":         "kind: StatefulSet",
		`storage: {class: "-"}`: `storageClassName: ""`,
		"tls: {certManager: {issuer: a, issuerGroup: b}}": "kind: Issuer\n    group: b\n",
	} {
		if !strings.Contains(newCluster(t).apply(values), want) {
			t.Errorf("%s: %q was not rendered", values, want)
		}
	}
}

// TestEveryValueIsUsed detects values that have no effect, and values that are in
// values.schema.json but not in values.yaml.
func TestEveryValueIsUsed(t *testing.T) {
	chart, err := loader.LoadDir(chartDir)
	if err != nil {
		t.Fatal(err)
	}
	var schema properties
	if err := yaml.Unmarshal(chart.Schema, &schema); err != nil {
		t.Fatal(err)
	}
	delete(schema.Properties, "global")  // defined by Helm
	delete(schema.Properties, "enabled") // a default would override a parent chart's tags
	schema.compare(t, "", chart.Values)
	var templates strings.Builder
	get := regexp.MustCompile(`get (\.Values[.\w]*) "`)
	for _, f := range chart.Templates {
		templates.WriteString(get.ReplaceAllString(string(f.Data), "$1."))
	}
	var look func(path string, values map[string]any)
	look = func(path string, values map[string]any) {
		for name, value := range values {
			if inner, ok := value.(map[string]any); ok && !strings.Contains(templates.String(),
				path+name+" ") {
				look(path+name+".", inner)
			} else if !regexp.MustCompile(regexp.QuoteMeta(path+name) + `\b`).
				MatchString(templates.String()) {
				t.Errorf("%s%s has no effect", path, name)
			}
		}
	}
	look(".Values.", chart.Values)
	files, err := filepath.Glob(filepath.Join(chartDir, "templates", "*"))
	if err != nil || len(files) != len(chart.Templates) {
		t.Errorf("%d files, %d templates, %v", len(files), len(chart.Templates), err)
	}
}

// properties holds the keys that a JSON schema allows.
type properties struct{ Properties map[string]properties }

func (p properties) compare(t *testing.T, path string, values map[string]any) {
	t.Helper()
	for name, inner := range p.Properties {
		value, found := values[name]
		if !found {
			t.Errorf("values.yaml is missing %s%s", path, name)
		}
		if more, ok := value.(map[string]any); ok && inner.Properties != nil {
			inner.compare(t, path+name+".", more)
		}
	}
}
