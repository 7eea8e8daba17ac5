package applications

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/lab/harness"
)

// application is a row of the suite.
type application struct {
	name string
	// programs are installed first. The first one gives the version.
	programs []program
	// cannot, if set, reports whether the application works with neither server in a setup.
	cannot func(setup) bool
	start  func(*host) instance
}

func (a application) String() string { return a.name + " " + a.programs[0].version }

// instance is a running application. Only job is required.
type instance struct {
	// prepare is repeated until it succeeds, before the first job.
	prepare func(context.Context) error
	// job is the application's ordinary work. n increases with each call.
	job func(ctx context.Context, n int) error
	// follows makes a change that passes through the store, and checks that it has taken effect. It
	// is repeated with the same round until it succeeds.
	follows func(ctx context.Context, round int) error
	// kept lists the jobs whose results the application has.
	kept func(context.Context) ([]int, error)
	// incidents counts the demotions and the lost locks or leases so far.
	incidents func() int
}

var (
	postgres = program{"postgresql", "17.10"}
	// Debian 12 has this release of Patroni.
	oldPatroni = program{"patroni", "3.0.2"}
	newPatroni = program{"patroni", "4.1.6"}
	vault      = program{"vault", "2.0.1"}
	coredns    = program{"coredns", "1.8.4"}
	traefik    = program{"traefik", "3.7.1"}
	seaweedfs  = program{"seaweedfs", "4.18"}
)

var applications = slices.Concat([]application{
	{
		name: "Patroni", programs: []program{oldPatroni, postgres}, start: patroni(oldPatroni, 0),
		// Under the rules of etcd 3.7, its first renewal at a restarted member demotes PostgreSQL.
		cannot: func(s setup) bool { return s.fromInit },
	},
	{name: "Patroni", programs: []program{newPatroni, postgres}, start: patroni(newPatroni, 2)},
	{name: "Vault", programs: []program{vault}, start: startVault},
	{name: "CoreDNS", programs: []program{coredns}, start: startCoreDNS},
	{name: "Traefik", programs: []program{traefik}, start: startTraefik},
	{name: "SeaweedFS", programs: []program{seaweedfs}, start: startSeaweedFS},
}, clients)

const patroniConfig = `
scope: db{{.Own.First}}
name: pg{{.Own.N}}
restapi: {listen: "127.0.0.1:801{{.Own.N}}", connect_address: "127.0.0.1:801{{.Own.N}}"}
etcd3:
  hosts: {{.Host.Addresses}}
{{- if .Host.User}}
  username: {{.Host.User}}
  password: {{.Host.Password}}
{{- end}}
{{- if .Host.TLS}}
  protocol: https
  cacert: ca.crt
  cert: app.crt
  key: app.key
{{- end}}
bootstrap:
  dcs: {ttl: 30, loop_wait: 4, retry_timeout: 10}
  initdb: [no-sync, {locale: C}, {wal-segsize: "1"}]
postgresql:
  listen: 127.0.0.1:543{{.Own.N}}
  connect_address: 127.0.0.1:543{{.Own.N}}
  data_dir: {{.Host.Dir}}/pg{{.Own.N}}
  pgpass: {{.Host.Dir}}/pgpass{{.Own.N}}
  bin_dir: {{.Own.Bin}}
  basebackup: [no-sync, {checkpoint: fast}]
  pg_hba: [host all all 127.0.0.1/32 trust, host replication all 127.0.0.1/32 trust]
  parameters:
    unix_socket_directories: ""
    fsync: "off"
    shared_buffers: 16MB
    dynamic_shared_memory_type: mmap
  authentication:
    superuser: {username: postgres, password: p}
    replication: {username: replicator, password: p}
watchdog: {mode: "off"}
`

// patroni runs the nodes first and first+1. The job inserts a row at the primary.
func patroni(p program, first int) func(*host) instance {
	return func(h *host) instance {
		t := h.lab.T
		for _, n := range []int{first, first + 1} {
			name := fmt.Sprint("pg", n)
			h.write(name+".yml", patroniConfig, map[string]any{
				"N": n, "First": first, "Bin": postgres.path(t, "bin"),
			})
			// PostgreSQL does not run as root.
			h.start(name, "--user", "--map-user=65534", "--map-group=65534",
				p.path(t, "bin/patroni"), name+".yml")
		}
		psql := postgres.path(t, "bin/psql")
		primary := fmt.Sprintf("host=127.0.0.1,127.0.0.1 port=%d,%d user=postgres "+
			"target_session_attrs=read-write", 5430+first, 5431+first)
		sql := func(ctx context.Context, statement string) (string, error) {
			out, err := harness.Run(h.command(ctx, psql, "-qAtX", primary, "-c", statement))
			if err != nil {
				return "", errors.New(out.Stderr)
			}
			return out.Stdout, nil
		}
		return instance{
			prepare: func(ctx context.Context) error {
				_, err1 := sql(ctx, "create table if not exists jobs (n int)")
				_, err2 := h.request(ctx, "GET", 8010+first, "health", "")
				_, err3 := h.request(ctx, "GET", 8011+first, "health", "")
				return errors.Join(err1, err2, err3)
			},
			job: func(ctx context.Context, n int) error {
				_, err := sql(ctx, fmt.Sprintf("insert into jobs values (%d)", n))
				return err
			},
			follows: func(ctx context.Context, round int) error {
				note := fmt.Sprintf(`"note": "round %d"`, round)
				_, err := h.request(ctx, "PATCH", 8010+first, "config", "{"+note+"}")
				if err != nil {
					return err
				}
				return contains(note)(h.request(ctx, "GET", 8011+first, "config", ""))
			},
			kept: func(ctx context.Context) ([]int, error) {
				rows, err := sql(ctx, "select n from jobs")
				return numbersIn(rows, `(\d+)`), err
			},
			incidents: h.countLogged(`INFO: Demoting self`),
		}
	}
}

// contains returns a check of the result of a request.
func contains(want string) func(string, error) error {
	return func(text string, err error) error {
		if err == nil && !strings.Contains(text, want) {
			return fmt.Errorf("%q lacks %q", text, want)
		}
		return err
	}
}

const vaultConfig = `
storage "etcd" {
  address    = "{{.Host.URLs}}"
  etcd_api   = "v3"
  ha_enabled = "true"
{{- if .Host.User}}
  username = "{{.Host.User}}"
  password = "{{.Host.Password}}"
{{- end}}
{{- if .Host.TLS}}
  tls_ca_file   = "ca.crt"
  tls_cert_file = "app.crt"
  tls_key_file  = "app.key"
{{- end}}
}
listener "tcp" {
  address     = "127.0.0.1:{{.Own}}"
  tls_disable = true
}
api_addr      = "http://127.0.0.1:{{.Own}}"
disable_mlock = true
`

// startVault runs an active and a standby Vault. The job writes a secret through each in turn.
func startVault(h *host) instance {
	ports := []int{8200, 8210}
	for _, port := range ports {
		name := fmt.Sprint("vault", port)
		h.write(name+".hcl", vaultConfig, port)
		h.start(name, vault.path(h.lab.T, "bin/vault"), "server", "-config", name+".hcl")
	}
	var secrets struct {
		Keys      []string
		RootToken string `json:"root_token"`
	}
	call := func(ctx context.Context, method string, node int, path, body string) (string, error) {
		return h.request(ctx, method, ports[node], "v1/"+path, body,
			"X-Vault-Token", secrets.RootToken)
	}
	return instance{
		prepare: func(ctx context.Context) error {
			if secrets.RootToken == "" {
				// The keys are returned only once, so this request must not time out.
				text, err := call(h.lab.Ctx, "PUT", 0, "sys/init",
					`{"secret_shares":1,"secret_threshold":1}`)
				if err = errors.Join(err, json.Unmarshal([]byte(text), &secrets)); err != nil {
					return err
				}
			}
			for node := range ports {
				key := fmt.Sprintf(`{"key":%q}`, secrets.Keys[0])
				if _, err := call(ctx, "PUT", node, "sys/unseal", key); err != nil {
					return err
				}
			}
			_, _ = call(ctx, "POST", 0, "sys/mounts/jobs", `{"type":"kv"}`) // it may exist
			return contains(`"jobs/"`)(call(ctx, "GET", 1, "sys/mounts", ""))
		},
		job: func(ctx context.Context, n int) error {
			_, err := call(ctx, "POST", n%len(ports), fmt.Sprint("jobs/job", n), `{"v":"secret"}`)
			return err
		},
		kept: func(ctx context.Context) ([]int, error) {
			list, err := call(ctx, "GET", 0, "jobs?list=true", "")
			return numbersIn(list, `"job(\d+)"`), err
		},
		incidents: h.countLogged(`leadership lost`),
	}
}

const corednsConfig = `
example.test:1053 {
  bind 127.0.0.1
  errors
  etcd {
    endpoint {{range split .Host.URLs ","}}{{.}} {{end}}
{{- if .Host.User}}
    credentials {{.Host.User}} {{.Host.Password}}
{{- end}}
{{- if .Host.TLS}}
    tls app.crt app.key ca.crt
{{- end}}
  }
}
`

// startCoreDNS runs CoreDNS without a cache. The job resolves a name.
func startCoreDNS(h *host) instance {
	h.write("Corefile", corednsConfig, nil)
	h.start("coredns", coredns.path(h.lab.T, "bin/coredns"), "-conf", "Corefile")
	resolver := net.Resolver{
		PreferGo: true,
		Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return h.dial(ctx, network, "127.0.0.1:1053")
		},
	}
	set := func(ctx context.Context, name, address string) error {
		_, err := h.lab.admin.Put(ctx, "/skydns/test/example/"+name, `{"host":"`+address+`"}`)
		return err
	}
	resolve := func(ctx context.Context, name, want string) error {
		addresses, err := resolver.LookupIP(ctx, "ip4", name+".example.test.")
		return contains("["+want+"]")(fmt.Sprint(addresses), err)
	}
	return instance{
		prepare: func(ctx context.Context) error { return set(ctx, "standing", "192.0.2.1") },
		job: func(ctx context.Context, _ int) error {
			return resolve(ctx, "standing", "192.0.2.1")
		},
		follows: func(ctx context.Context, round int) error {
			address := fmt.Sprint("192.0.2.", 100+round)
			return errors.Join(set(ctx, "changing", address), resolve(ctx, "changing", address))
		},
	}
}

const traefikConfig = `
global: {checkNewVersion: false, sendAnonymousUsage: false}
ping: {manualRouting: true}
entryPoints: {web: {address: "127.0.0.1:8000"}}
providers:
  etcd:
    endpoints: [{{.Host.Addresses}}]
{{- if .Host.User}}
    username: {{.Host.User}}
    password: {{.Host.Password}}
{{- end}}
{{- if .Host.TLS}}
    tls: {ca: ca.crt, cert: app.crt, key: app.key}
{{- end}}
`

// startTraefik runs Traefik with its routes in the store. The job uses a route.
func startTraefik(h *host) instance {
	h.write("traefik.yml", traefikConfig, nil)
	h.start("traefik", traefik.path(h.lab.T, "bin/traefik"), "--configFile=traefik.yml")
	// A route is written only once, because another write could make up for a missed event.
	add := func(ctx context.Context, name string) error {
		router := "traefik/http/routers/" + name
		_, err := h.lab.admin.Txn(ctx).
			If(clientv3.Compare(clientv3.Version(router+"/rule"), "=", 0)).
			Then(clientv3.OpPut(router+"/rule", "Path(`/"+name+"`)"),
				clientv3.OpPut(router+"/service", "ping@internal")).Commit()
		return err
	}
	use := func(ctx context.Context, name string) error {
		return contains("OK")(h.request(ctx, "GET", 8000, name, ""))
	}
	return instance{
		prepare: func(ctx context.Context) error { return add(ctx, "standing") },
		job:     func(ctx context.Context, _ int) error { return use(ctx, "standing") },
		follows: func(ctx context.Context, round int) error {
			name := fmt.Sprint("round", round)
			return errors.Join(add(ctx, name), use(ctx, name))
		},
	}
}

const seaweedConfig = `
[etcd]
enabled = true
servers = "{{.Host.Addresses}}"
key_prefix = "seaweedfs."
timeout = "10s"
{{- if .Host.User}}
username = "{{.Host.User}}"
password = "{{.Host.Password}}"
{{- end}}
{{- if .Host.TLS}}
tls_ca_file = "ca.crt"
tls_client_crt_file = "app.crt"
tls_client_key_file = "app.key"
{{- end}}
`

// startSeaweedFS runs a filer with its directory tree in the store. The job writes a file.
func startSeaweedFS(h *host) instance {
	h.write("filer.toml", seaweedConfig, nil)
	// Its sockets have fixed names, so it gets its own /tmp.
	h.start("weed", "sh", "-c", `mount --bind . /tmp && cd /tmp && exec "$@"`, "sh",
		seaweedfs.path(h.lab.T, "bin/weed"), "server", "-dir=.", "-ip=127.0.0.1",
		"-master.telemetry=false", "-master.volumeSizeLimitMB=16", "-volume.max=20", "-filer",
		"-filer.saveToFilerLimit=1000")
	return instance{
		job: func(ctx context.Context, n int) error {
			_, err := h.request(ctx, "PUT", 8888, fmt.Sprint("jobs/job", n), "content")
			return err
		},
		kept: func(ctx context.Context) ([]int, error) {
			// Without a usable configuration, the filer would silently use local files.
			stored, err := h.lab.admin.Get(ctx, "seaweedfs./jobs", clientv3.WithPrefix(),
				clientv3.WithCountOnly())
			if err != nil || stored.Count == 0 {
				return nil, err
			}
			list, err := h.request(ctx, "GET", 8888, "jobs/?limit=100000", "",
				"Accept", "application/json")
			return numbersIn(list, `"/jobs/job(\d+)"`), err
		},
	}
}
