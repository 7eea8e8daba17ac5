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
	// etcdTag selects a tag that starts with the etcd version.
	etcdTag bool
	files   []file
	config  v1.Config
}

// program maps the input file NAME-linux-ARCH to its path in the image.
type program struct{ name, path string }

const (
	nonRootID   = 65532
	nonRootUser = "65532:65532"
)

var etcdPorts = map[string]struct{}{"2379/tcp": {}, "2380/tcp": {}}

var definitions = []definition{
	{
		name: "kvorum", repository: "localhost/kvorum",
		description: "Strongly consistent, replicated key-value store",
		programs:    []program{{"kvorum", "kvorum"}},
		// A named volume inherits its owner and mode from this directory.
		files: []file{{path: "data/", mode: 0o755, owner: nonRootID}},
		config: v1.Config{
			Entrypoint: []string{"/kvorum"}, Cmd: []string{"serve"}, User: nonRootUser,
			Env: []string{"KVORUM_DATA_DIR=/data"}, Volumes: map[string]struct{}{"/data": {}},
			ExposedPorts: etcdPorts,
			Healthcheck: &v1.HealthConfig{
				Test:     []string{"CMD", "/kvorum", "member", "list", "--stale", "--timeout=2s"},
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
		name: "kvorum-elector", repository: "localhost/kvorum-elector",
		description: "Leader election for applications in Kubernetes",
		programs:    []program{{"kvorum-elector", "kvorum-elector"}},
		config:      v1.Config{Entrypoint: []string{"/kvorum-elector"}, User: nonRootUser},
	},
}
