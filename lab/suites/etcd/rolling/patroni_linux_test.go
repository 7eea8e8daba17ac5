package rolling

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/lab/harness"
)

var withPatroni = flag.Bool("patroni", false, "run TestPatroni, which needs Patroni and PostgreSQL")

const patroniConfig = `scope: db
name: %[1]s
restapi: {listen: "%[2]s", connect_address: "%[2]s"}
etcd3: {hosts: "%[3]s", username: root, password: %[4]s}
bootstrap:
  dcs: {ttl: 30, loop_wait: 1, retry_timeout: 10}
  initdb: [no-sync]
  pg_hba: ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"]
postgresql:
  listen: "%[5]s"
  connect_address: "%[5]s"
  data_dir: %[6]s/data
  pgpass: %[6]s/pgpass
  bin_dir: %[7]s
  parameters: {unix_socket_directories: %[6]s, fsync: "off"}
  authentication:
    superuser: {username: postgres, password: p}
    replication: {username: replicator, password: p}
watchdog: {mode: "off"}
`

// patroni is a Patroni process with its PostgreSQL.
type patroni struct {
	*member // only for its log
	api     string
}

// startPatroni starts Patroni and waits until it has a role. PostgreSQL does not run as root, so a
// test that does uses the account postgres.
func (c *rollout) startPatroni(name, role string) patroni {
	t := c.T
	dir := ok(os.MkdirTemp("", "kvorum-patroni-"))(t)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	servers, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	if len(servers) == 0 {
		t.Fatal("install Debian's packages postgresql, patroni and python3-etcd")
	}
	addresses := harness.Ports(t, 2)
	hosts := strings.ReplaceAll(strings.Join(c.endpoints, ","), "http://", "")
	config := filepath.Join(dir, "patroni.yml")
	must(t, os.WriteFile(config, fmt.Appendf(nil, patroniConfig, name, addresses[0], hosts,
		password, addresses[1], dir, filepath.Dir(servers[0])), 0o644))
	process := &procs.Member{Log: filepath.Join(c.Dir, name+".log")}
	p := patroni{&member{Member: process}, addresses[0]}
	log := ok(os.Create(p.Log))(t)
	defer log.Close()
	cmd := exec.CommandContext(t.Context(), "patroni", config)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, log, log
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = *stepMax
	if os.Getuid() == 0 {
		account := ok(user.Lookup("postgres"))(t)
		uid, gid := ok(strconv.Atoi(account.Uid))(t), ok(strconv.Atoi(account.Gid))(t)
		must(t, os.Chown(dir, uid, gid))
		cmd.Env = append(os.Environ(), "HOME="+dir)
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)},
		}
	}
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	c.Until(name+" is the "+role, func(ctx context.Context) error {
		_, err := p.state(ctx, role)
		return err
	})
	return p
}

// state returns PostgreSQL's start time and timeline, which any demotion changes. It fails unless
// the server has the given role.
func (p patroni) state(ctx context.Context, role string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.api+"/"+role, nil)
	if err != nil {
		return "", err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	var s struct {
		Started  string `json:"postmaster_start_time"`
		Timeline int
	}
	if err = json.NewDecoder(resp.Body).Decode(&s); resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("not the %s: %s", role, resp.Status)
	}
	return fmt.Sprintf("%+v", s), err
}

// TestPatroni replaces all members of an etcd 3.5 cluster with authentication, rolls them back,
// migrates them again with a cutover, and restarts them. PostgreSQL's primary must never change.
func TestPatroni(t *testing.T) {
	if !*withPatroni {
		t.Skip("runs only with -patroni")
	}
	c := startEtcd(t, setup{version: "3.5", size: 3, auth: true})
	primary := c.startPatroni("pg1", "primary")
	c.startPatroni("pg2", "replica")
	want := ok(primary.state(c.Ctx, "primary"))(t)
	const renewed = "the leader with the lock"
	for _, step := range []struct {
		program, phase, rollback string
		flags                    []string
	}{
		{"kvorum", "", "", []string{"--hold-upgrade"}},
		{"3.5", "not-started", "possible", nil},
		{"kvorum", "complete", "impossible", nil},
		{"kvorum", "complete", "impossible", nil},
	} {
		for _, m := range c.Members {
			c.restart(m, step.program, step.flags...)
			goal := logCount(primary.member, renewed) + 3
			c.Until("Patroni renews its lock", func(context.Context) error {
				if logCount(primary.member, "demot") > 0 {
					t.Fatalf("Patroni demoted the primary; see %s", primary.Log)
				}
				if logCount(primary.member, renewed) < goal {
					return fmt.Errorf("see %s", primary.Log)
				}
				return nil
			})
			if got := ok(primary.state(c.Ctx, "primary"))(t); got != want {
				t.Fatalf("the primary has changed from %s to %s", want, got)
			}
		}
		if step.phase != "" {
			c.expectStatus(step.phase, step.rollback)
		}
	}
}
