package migratecmd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
)

func match(t *testing.T, got, pattern string) {
	t.Helper()
	if !regexp.MustCompile(pattern).MatchString(got) {
		t.Errorf("got\n%s\nexpected a match of %s", got, pattern)
	}
}

func text(f migration.Findings) string {
	var out strings.Builder
	f.Print(&out)
	return out.String()
}

func write(t *testing.T, path, content string) string {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700),
		os.WriteFile(path, []byte(content), 0o600)); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestVersions(t *testing.T) {
	for version, want := range map[string]string{
		"3.6.4":  `(?s)versions +ok +etcd 3.6.4.*flags +unchecked +no source.*memory +unchecked`,
		"3.6.5":  `versions +warning +the members run etcd 3.6.4, 3.6.5`,
		"3.5.21": `versions +failed .*finish that upgrade`,
		"3.5.7":  `versions +failed .*m2 .*upgrade it to 3.5.8`,
		"3.4.30": `versions +failed .*upgrade it to 3.5.8`,
		"3.8.0":  `versions +failed .*upgrade Kvorum`,
		"4.0.0":  `versions +failed .*upgrade Kvorum`,
	} {
		c := fakes(t, func(f []*fake) { f[1].version = version }, "", "", "")
		r := Check(t.Context(), c, nil, errors.New("no source"), func(string) {})
		match(t, text(r.Findings), want)
	}
}

func TestUnreachableClusterIsUnchecked(t *testing.T) {
	r := Check(t.Context(), Cluster{}, nil, errors.New("no source"), func(string) {})
	for _, f := range r.Findings {
		if f.Result != migration.Unchecked {
			t.Errorf("%+v", f)
		}
	}
	if r.Result != migration.Unchecked || len(r.Findings) != 8 {
		t.Errorf("%+v", r)
	}
}

func TestFlags(t *testing.T) {
	file := write(t, filepath.Join(t.TempDir(), "etcd.yml"), "election-timeout: 1\n")
	open := write(t, filepath.Join(t.TempDir(), "open.yml"), "name: a\n")
	https := "--listen-client-urls=https://h:1 --advertise-client-urls=https://h:1 --key-file " +
		file + " "
	for args, want := range map[string]string{
		"--name a":              `flags +ok`,
		"--nmae a":              `flags +failed .*did you mean --name`,
		"--enable-v2":           `flags +warning .*v2 API`,
		"--force-new-cluster":   `flags +failed .*remove the flag`,
		"--enable-log-rotation": `flags +failed .*--log-outputs`,
		"--auth-token=jwt":      `flags +failed .*sign-method`,
		"--client-cert-auth --config-file " + open: `flags +failed .*disables --client-cert-auth`,
		https + "--cert-file " + file:              `flags +failed .*cert-file`,
		https + "--cert-file " + file + ".x":       `flags +unchecked`,
		"--config-file " + file:                    `flags +failed .*election-timeout`,
		"--config-file " + file + ".x":             `flags +unchecked`,
	} {
		var f migration.Findings
		checkFlags(&f, &Source{Arguments: strings.Fields(args)})
		match(t, text(f), want)
	}
}

const manifest = `kind: Pod
spec:
  containers:
  - name: etcd
    command: [etcd, --data-dir=/var/lib/etcd/data, --name=$(NODE)]
    args: ["--initial-cluster-token=$$(NODE)"]
    env: [{name: NODE, value: a}, {name: ETCD_LOG_LEVEL, value: warn}, {name: IP, valueFrom: {}}]
    resources: {limits: {memory: 512Mi}}
    volumeMounts: [{name: data, mountPath: /var/lib/etcd}, {name: var, mountPath: /var}]
  volumes: [{name: data, hostPath: {path: /mnt/etcd}}, {name: var, hostPath: {path: /other}}]
`

func TestManifest(t *testing.T) {
	root := t.TempDir()
	s, err := FromManifest(root, write(t, filepath.Join(root, "etcd.yaml"), manifest))
	if err != nil {
		t.Fatal(err)
	}
	_, member := checkFlags(new(migration.Findings), s)
	match(t, fmt.Sprintln(s.Arguments[1:], s.Environment, s.MemoryBytes>>20,
		filepath.ToSlash(member.Server.DataDir)),
		`^\[--name=a --initial-cluster-token=\$\(NODE\)\] \[ETCD_LOG_LEVEL=warn\] 512 /mnt/etcd/data`)

	bomb := "{name: NODE, value: aaaa}" + strings.Repeat(`, {name: NODE, value: "$(NODE)$(NODE)"}`, 40)
	for _, c := range [][3]string{
		{"kind: Pod", "kind: StatefulSet", "expected a Pod"},
		{"[etcd,", "[sh,", "use --pid"},
		{"=$(NODE)]", "=$(IP)]", `\$\(IP\) is not in the manifest`},
		{"{name: NODE, value: a}", bomb, "expand to more than"},
		{"kind", strings.Repeat("\n", maxSourceBytes) + "kind", "larger than the limit"},
	} {
		changed := strings.Replace(manifest, c[0], c[1], 1)
		_, err := FromManifest(root, write(t, filepath.Join(root, "etcd.yaml"), changed))
		match(t, fmt.Sprint(err), c[2])
	}
}

func TestEnvironmentFile(t *testing.T) {
	const content = "[member]\nETCD_ENABLE_V2=true\nexport ETCD_FORCE_NEW_CLUSTER=true\n"
	file := write(t, filepath.Join(t.TempDir(), "etcd.env"), content)
	c := migrateCheckCommand{envFiles: []string{file}}
	source, err := c.givenSource(new(cobra.Command), nil)
	if err != nil {
		t.Fatal(err)
	}
	var f migration.Findings
	checkFlags(&f, source)
	match(t, text(f), `(?s)warning .*etcd.env: line 3: systemd ignores.*flags +ok.*v2 API`)
}

func TestProcess(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("requires the layout of /proc")
	}
	root := t.TempDir()
	_, err := FindProcess(root)
	match(t, fmt.Sprint(err), "no process named etcd")
	for name, content := range map[string]string{
		"proc/7/comm": "etcd\n", "proc/8/comm": "etcdctl\n",
		"proc/7/cmdline": "etcd\x00--config-file\x00/etcd.yml\x00", "proc/7/environ": "A=1\x00",
		"proc/7/root/etcd.yml": "data-dir: /data\n", "proc/7/cgroup": "0::/etcd\n",
		"proc/self/mountinfo": "1 1 0:1 / /cg rw - cgroup2 none rw\n", "cg/etcd/memory.max": "4096\n",
	} {
		write(t, filepath.Join(root, name), content)
	}
	pid, _ := FindProcess(root)
	s, err := FromProcess(root, pid)
	if err != nil {
		t.Fatal(err)
	}
	_, member := checkFlags(new(migration.Findings), s)
	match(t, fmt.Sprint(s.MemoryBytes, " ", member.Server.DataDir), `^4096 .*/proc/7/root/data$`)
	write(t, filepath.Join(root, "proc/9/comm"), "etcd\n")
	_, err = FindProcess(root)
	match(t, fmt.Sprint(err), `\[7 9\] .*--pid`)
}

func FuzzSources(f *testing.F) {
	f.Add(manifest)
	f.Fuzz(func(t *testing.T, input string) {
		var pairs []string
		if s, err := parseManifest([]byte(input)); err == nil {
			s.path("/var/lib/etcd")
			pairs = s.Environment
		}
		for _, pair := range pairs {
			if !strings.Contains(pair, "=") {
				t.Errorf("%q is not a variable", pair)
			}
		}
	})
}

func TestTLSFiles(t *testing.T) {
	ca := certtest.NewAuthority(t, t.TempDir(), "ca")
	own, dialer := ca.Issue("a", "a", "a.test"), ca.Issue("dialer", "dialer")
	damaged := ca.Revoke("crl", true)
	intact, err := os.ReadFile(damaged)
	if err != nil {
		t.Fatal(err)
	}
	write(t, damaged, string(intact)+string(intact[:len(intact)/2]))
	common := "--name=a --initial-cluster=a=https://a.test:2,b=https://b.test:2 " +
		"--initial-advertise-peer-urls=https://a.test:2 --listen-peer-urls=https://0.0.0.0:2 " +
		"--advertise-client-urls=https://a.test:1 --listen-client-urls=https://0.0.0.0:1 "
	for _, port := range []string{"--", "--peer-"} {
		common += fmt.Sprintf("%scert-file=%s %[1]skey-file=%[3]s %[1]strusted-ca-file=%[4]s ",
			port, own.Cert, own.Key, ca.File)
	}
	dialsWithoutHost := "--peer-client-cert-file=" + dialer.Cert + " --peer-client-key-file=" +
		dialer.Key
	for args, want := range map[string]string{
		"":                             `flags +ok.*\n$`,
		"--client-crl-file=" + damaged: `flags +failed .*is damaged`,
		dialsWithoutHost:               `flags +warning .*names no host`,
	} {
		var f migration.Findings
		checkFlags(&f, &Source{Arguments: strings.Fields(common + args)})
		match(t, text(f), want)
	}
}
