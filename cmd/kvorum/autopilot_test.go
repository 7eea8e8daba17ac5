package main

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestAutopilotBootstrapNeedsNoEvidence starts all members before their volumes are mounted.
func TestAutopilotBootstrapNeedsNoEvidence(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	for flag, c := range map[string]struct {
		members int
		reason  string
	}{
		"--autopilot-marker": {1, "found the marker"},
		"--archive":          {1, "found a backup"},
		"--witness":          {2, "found a witness record"},
	} {
		t.Run(flag, func(t *testing.T) {
			t.Parallel()
			volumes, outside := filepath.Join(t.TempDir(), "volumes"), t.TempDir()+"/evidence"
			var members []*served
			var initial []string
			for _, name := range []string{"a", "b"}[:c.members] {
				s, peer := newMember(t, volumes, name, "--autopilot", flag+"="+outside,
					stableLeader)
				members, initial = append(members, s), append(initial, name+"="+peer)
			}
			a := members[0]
			each := func(f func(*served)) {
				for _, s := range members {
					f(s)
				}
			}
			start := func() {
				each(func(s *served) { s.run(t) })
				each(func(s *served) { s.log.await(t, "serving client traffic") })
			}
			each(func(s *served) {
				s.args = append(s.args, "--initial-cluster="+strings.Join(initial, ","))
			})
			start()
			expect(t, 0, a.command("put", "key", "value"))
			switch flag {
			case "--archive":
				awaitArchived(t, outside, 2)
			case "--witness":
				awaitOutput(t, "healthy", a.command("witness", "status")...)
			}
			each((*served).halt)

			must(t)(nil, os.Rename(volumes, volumes+".unmounted"))
			each(func(s *served) { s.run(t) })
			each(func(s *served) { s.log.await(t, "does not bootstrap a new one", c.reason) })
			status, _ := httpDo(t, http.MethodGet, "http://"+a.client+"/livez", "")
			if status != http.StatusOK {
				t.Errorf("/livez of a waiting member: %d", status)
			}
			each((*served).halt)
			if found, _ := filepath.Glob(volumes + "/*/IDENTITY"); len(found) > 0 {
				t.Fatalf("a cluster was bootstrapped: %v", found)
			}

			must(t)(nil, os.RemoveAll(volumes))
			must(t)(nil, os.Rename(volumes+".unmounted", volumes))
			start()
			expect(t, 0, a.command("get", "key"), "value")
		})
	}
}

// TestAutopilotIfNew restarts a member with --autopilot-if-new, after a first start with a flag.
func TestAutopilotIfNew(t *testing.T) {
	for first, want := range map[string]string{
		"--autopilot=false": "off", "--autopilot": "on", "--autopilot-if-new": "on",
	} {
		t.Run(first, func(t *testing.T) {
			t.Parallel()
			s, _ := newMember(t, t.TempDir(), "a", first)
			s.start(t)
			if want == "on" {
				s.log.await(t, "autopilot: set the quota")
			}
			s.halt()
			s.args[len(s.args)-1] = "--autopilot-if-new"
			s.start(t)
			_, view := httpDo(t, http.MethodGet, "http://"+s.client+"/console/v1/cluster", "")
			if on := strings.Contains(view, `"autopilot":{"enabled":true`); on != (want == "on") ||
				!strings.Contains(view, `"members"`) {
				t.Errorf("want autopilot %s, got %s", want, view)
			}
		})
	}
}

// A deployment may keep the variable, but blank it once authentication is enabled.
func TestEmptyRootPasswordStopsOnlyANewMember(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	const empty = "--initial-root-password="
	dir := t.TempDir()
	var members []*served
	var initial []string
	for _, name := range []string{"a", "b", "c"} {
		s, peer := newMember(t, dir, name, "--autopilot", stableLeader)
		members, initial = append(members, s), append(initial, name+"="+peer)
	}
	for _, s := range members {
		s.args = append(s.args, "--initial-cluster="+strings.Join(initial, ","))
	}
	a, c := members[0], members[2]
	a.run(t)
	members[1].run(t)
	expect(t, 2, append(slices.Clone(c.args), empty), "--initial-root-password is empty")
	c.start(t)
	expect(t, 0, c.command("put", "key", "value"))
	c.halt()
	must(t)(nil, os.RemoveAll(filepath.Join(dir, "c")))
	c.args = append(c.args, empty)
	c.start(t)
	expect(t, 0, c.command("get", "key"), "value")
}
