package rolling

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/lab/harness"
)

// report is the output of "kvorum migrate check" or "kvorum migrate status".
type report struct {
	Phase, Rollback string
	Checks          []struct{ Check, Result, Detail string }
	exitStatus      int
}

// migrate runs a subcommand of "kvorum migrate".
func (c *rollout) migrate(command string, args ...string) (r report, err error) {
	program := []string{harness.Program(c.T, "kvorum"), "migrate", command, "-o", "json"}
	cmd := c.Command(c.Ctx, slices.Concat(program, c.ClientFlags(c.endpoints...), args)...)
	out, failure := harness.Run(cmd)
	if err := json.Unmarshal([]byte(out.Stdout), &r); err != nil {
		return r, errors.Join(err, failure)
	}
	r.exitStatus = cmd.ProcessState.ExitCode()
	return r, nil
}

// expectStatus waits for a phase. While Kvorum follows etcd, their data must be equal.
func (c *rollout) expectStatus(phase, rollback string) {
	c.T.Helper()
	if *baseline {
		return
	}
	c.Until("the phase is "+phase, func(context.Context) error {
		r, err := c.migrate("status")
		if r.exitStatus == 3 {
			c.T.Fatalf("the data differs: %+v", r)
		}
		if err == nil && (r.exitStatus != 0 || r.Phase != phase || r.Rollback != rollback ||
			(len(r.Checks) > 0) != (phase == "following")) {
			err = fmt.Errorf("status: %+v", r)
		}
		return err
	})
}

// expectCheck waits until "kvorum migrate check" exits with a status, and the checks that are
// neither ok nor a warning are the given ones, as "check=result".
func (c *rollout) expectCheck(exitStatus int, want string, args ...string) {
	c.T.Helper()
	c.Until("the check reports "+want, func(context.Context) error {
		r, err := c.migrate("check", args...)
		var got []string
		for _, f := range r.Checks {
			if f.Result != "ok" && f.Result != "warning" {
				got = append(got, f.Check+"="+f.Result)
			}
		}
		if err == nil && (r.exitStatus != exitStatus || strings.Join(got, " ") != want) {
			err = fmt.Errorf("check: %+v", r)
		}
		return err
	})
}

func TestCheck(t *testing.T) {
	forVersions(t, "3.6", func(t *testing.T, version string) {
		c := startEtcd(t, setup{version: version, size: 3, tls: true, auth: true})
		m := c.Members[0]
		client := m.Etcd()
		flags := append([]string{"--memory-limit=1GiB", "--"}, m.Command[1:]...)
		c.expectCheck(0, "", flags...)
		if runtime.GOOS == "linux" {
			c.expectCheck(0, "", fmt.Sprint("--pid=", m.PID()), "--memory-limit=1GiB")
		}
		c.expectCheck(4, "memory=unchecked", flags[1:]...)
		c.expectCheck(3, "flags=failed data=unchecked disk=unchecked memory=unchecked",
			append(flags, "--no-such-flag")...)

		maintenance := pb.NewMaintenanceClient(client.ActiveConnection())
		alarm := func(action pb.AlarmRequest_AlarmAction) {
			c.Until("the alarm changes", func(ctx context.Context) error {
				_, err := maintenance.Alarm(ctx, &pb.AlarmRequest{
					Action: action, MemberID: c.ids[m], Alarm: pb.AlarmType_NOSPACE,
				})
				return err
			})
		}
		alarm(pb.AlarmRequest_ACTIVATE)
		c.expectCheck(3, "alarms=failed", flags...)
		alarm(pb.AlarmRequest_DEACTIVATE)

		c.stop(c.Members[2])
		c.expectCheck(3, "health=failed versions=unchecked", flags...)
		must(t, c.Members[2].Start())
		c.AwaitServing(c.Members...)

		target := map[string]string{"3.5": "3.4", "3.6": "3.5", "3.7": "3.6"}[version]
		ctx, cancel := context.WithTimeout(c.Ctx, *stepMax/10)
		defer cancel()
		// etcd 3.5 enables the downgrade, but does not respond.
		if _, err := client.Downgrade(ctx, clientv3.DowngradeEnable, target); version != "3.5" {
			must(t, err)
		}
		c.expectCheck(3, "downgrade=failed", flags...)
	})
}

func TestCheckFindsV2Keys(t *testing.T) {
	t.Parallel()
	c := startEtcd(t, setup{version: "3.5", size: 1, flags: []string{"--enable-v2"}})
	flags := append([]string{"--memory-limit=1GiB", "--"}, c.Members[0].Command[1:]...)
	for _, step := range []struct {
		method, want string
		exitStatus   int
	}{{http.MethodPut, "data=failed", 3}, {http.MethodDelete, "", 0}} {
		req, err := http.NewRequestWithContext(c.Ctx, step.method,
			c.endpoints[0]+"/v2/keys/old?value=1", nil)
		must(t, err)
		resp, err := http.DefaultClient.Do(req)
		must(t, err)
		must(t, resp.Body.Close())
		c.Until("the WAL records the commit", func(ctx context.Context) error {
			_, err := c.Members[0].Etcd().Put(ctx, "a", "b")
			return err
		})
		c.expectCheck(step.exitStatus, step.want, flags...)
	}
}
