package main

import (
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// definition describes one image. Every image also contains the files of baseFiles.
type definition struct {
	// name is the prefix of the archive's file name.
	name string
	// repository is the image's name after loading. With "localhost", no engine ever pulls an
	// unrelated image of the same name from a public registry.
	repository, description string
	// programs lists the binaries. The first one determines the image's creation time.
	programs []program
	// etcdTag selects a tag that starts with the etcd version of the last program. The image also
	// gets etcd's own tag, such as v3.7.3, for installers that accept no other form.
	etcdTag bool
	files   []file
	// shell, if set, returns a shell and scripts. Such an image is not built by default.
	shell  func(inputs) ([]file, error)
	config v1.Config
}

// program maps the input file NAME-linux-ARCH to its path in the image.
type program struct{ name, path string }

const (
	nonRootID   = 65532
	nonRootUser = "65532:65532"

	// probesEnv enables "kvorum check container".
	probesEnv = "KVORUM_CONTAINER_PROBES=true"
	// placeholderEnv satisfies scripts that test whether member/snap/db is a regular file.
	placeholderEnv = "KVORUM_DB_PLACEHOLDER_FILE=true"
)

var etcdPorts = map[string]struct{}{"2379/tcp": {}, "2380/tcp": {}}

var definitions = []definition{
	{
		name: "kvorum", repository: "localhost/kvorum",
		description: "Strongly consistent, replicated key-value store",
		programs:    []program{{"kvorum", "kvorum"}, {"kvorumctl", "kvorumctl"}},
		// A named volume inherits its owner and mode from this directory.
		files: []file{{path: "data/", mode: 0o755, owner: nonRootID}},
		config: v1.Config{
			Entrypoint: []string{"/kvorum"}, Cmd: []string{"serve"}, User: nonRootUser,
			Env:     []string{"KVORUM_DATA_DIR=/data", probesEnv},
			Volumes: map[string]struct{}{"/data": {}}, ExposedPorts: etcdPorts,
			Healthcheck: &v1.HealthConfig{
				Test:     []string{"CMD", "/kvorum", "check", "container", "--timeout=2s"},
				Interval: 10 * time.Second, Timeout: 3 * time.Second, StartPeriod: 30 * time.Second,
			},
		},
	},
	{
		// The layout and the configuration follow the Dockerfile of etcd 3.7. kubeadm requires the
		// last element of the repository to be "etcd".
		name: "kvorum-etcd", repository: "localhost/kvorum/etcd", etcdTag: true,
		description: "Kvorum as a drop-in replacement for the etcd image",
		programs: []program{
			{"kvorum", "usr/local/bin/etcd"},
			{"kvorumctl", "usr/local/bin/kvorumctl"},
			{"etcdctl", "usr/local/bin/etcdctl"},
			{"etcdutl", "usr/local/bin/etcdutl"},
		},
		files: []file{
			{path: "usr/local/bin/kvorum", mode: 0o777, link: "etcd"},
			{path: "var/etcd/", mode: 0o755},
			{path: "var/lib/etcd/", mode: 0o755},
		},
		config: v1.Config{
			Cmd: []string{"/usr/local/bin/etcd"}, User: "0", WorkingDir: "/var/lib/etcd/",
			ExposedPorts: etcdPorts,
		},
	},
	{
		name: "kvorum-etcd-shell", repository: "localhost/kvorum/etcd-shell", etcdTag: true,
		description: "Kvorum for installers that run scripts in the etcd image",
		programs: []program{
			{"kvorum", "usr/bin/etcd"},
			{"kvorumctl", "usr/bin/kvorumctl"},
			{"etcd", "usr/libexec/etcd-grpc-proxy"}, // HyperShift's metrics sidecar
			{"etcdctl", "usr/bin/etcdctl"},
			{"etcdutl", "usr/bin/etcdutl"},
		},
		shell: shellFiles,
		files: []file{
			{path: "usr/bin/kvorum", mode: 0o777, link: "etcd"},
			{path: "usr/local/bin", mode: 0o777, link: "../bin"},
			{path: "var/lib/etcd/", mode: 0o755},
		},
		config: v1.Config{
			Cmd: []string{"/usr/local/bin/etcd"}, User: "0", WorkingDir: "/var/lib/etcd/",
			Env: []string{
				probesEnv, placeholderEnv, "KVORUM_GRPC_PROXY_PROGRAM=/usr/libexec/etcd-grpc-proxy",
			},
			ExposedPorts: etcdPorts,
		},
	},
	{
		name: "kvorum-bitnami-etcd", repository: "localhost/kvorum/bitnami-etcd", etcdTag: true,
		description: "Kvorum for charts and compose files that expect Bitnami's etcd image",
		programs: []program{
			{"kvorum", "opt/bitnami/etcd/bin/etcd"},
			{"kvorumctl", "opt/bitnami/etcd/bin/kvorumctl"},
			{"etcdctl", "opt/bitnami/etcd/bin/etcdctl"},
			{"etcdutl", "opt/bitnami/etcd/bin/etcdutl"},
		},
		shell: bitnamiFiles,
		files: []file{
			{path: "opt/bitnami/etcd/bin/kvorum", mode: 0o777, link: "etcd"},
			{path: "usr/local/bin", mode: 0o777, link: "../../opt/bitnami/etcd/bin"},
			// A user without an entry in /etc/passwd is in group 0.
			{path: "opt/bitnami/etcd/", mode: 0o775},
			{path: "opt/bitnami/etcd/conf/", mode: 0o775},
			{path: "bitnami/etcd/", mode: 0o775},
			{path: "bitnami/etcd/data/", mode: 0o775},
		},
		config: v1.Config{
			Entrypoint: []string{"/opt/bitnami/scripts/etcd/entrypoint.sh"},
			Cmd:        []string{"/opt/bitnami/scripts/etcd/run.sh"},
			User:       "1001", WorkingDir: "/opt/bitnami/etcd", ExposedPorts: etcdPorts,
			Env: []string{probesEnv, "KVORUM_AUTOPILOT=true", "KVORUM_AUTO_JOIN=true"},
		},
	},
	{
		name: "kvorum-elector", repository: "localhost/kvorum-elector",
		description: "Leader election for applications in Kubernetes",
		programs:    []program{{"kvorum-elector", "kvorum-elector"}},
		config:      v1.Config{Entrypoint: []string{"/kvorum-elector"}, User: nonRootUser},
	},
}
