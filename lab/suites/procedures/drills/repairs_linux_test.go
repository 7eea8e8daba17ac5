package drills

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/testutil/divergetest"
	"github.com/kvorum/kvorum/lab/harness"
)

// corruptAlarm follows recovery/corrupt-alarm.md after one value has changed on the last voter.
func corruptAlarm(d *drill) {
	const value = "the original value"
	for _, m := range d.Members {
		m.Flags = append(m.Flags, "--corrupt-check-time=1s")
	}
	d.install()
	release := d.holdFaults() // only a majority of hashes identifies the member
	revision, wrong := d.put(d.root, "diverges", value), d.Members[d.voters-1]
	d.recordContents()
	d.checkWrites(d.root, wrong)
	before := wrong.Header().MemberId
	d.stop(wrong)
	d.must(divergetest.Change(wrong.Dir, value))
	d.boot(wrong)
	hashkv := d.printed(d.awaitAdvice(d.root, "kvorum hashkv"), "kvorum hashkv")
	if list := d.admin("alarm", "list"); d.voters > 2 &&
		!strings.Contains(list, fmt.Sprintf("%x", before)) {
		d.T.Fatalf("the alarm does not name %s:\n%s", wrong.Name, list)
	}
	release()
	expectHashes := func(want int) {
		var rows []struct{ Hash uint32 }
		// A new member serves reads before its predecessor has left the member list.
		args := append(d.at(d.root, hashkv...), fmt.Sprint("--rev=", revision), "-o=json")
		d.must(json.Unmarshal([]byte(d.awaitCommand(args...)), &rows))
		distinct := make(map[uint32]bool)
		for _, row := range rows {
			distinct[row.Hash] = true
		}
		if len(distinct) != want {
			d.T.Fatalf("expected %d different hashes, got %v", want, rows)
		}
	}
	expectHashes(2)
	for _, m := range d.voting() {
		file := d.path(m.Name + ".db")
		save := d.at(d.root, "snapshot", "save", file, "--root-only", "--stale")
		d.run(append(save, "--endpoints="+m.ClientURL())...)
		d.run("snapshot", "status", file)
	}
	intact := tenantMembers(wrong)
	if d.has(pods) {
		d.setAside([]*harness.Member{wrong})
	} else {
		d.stop(wrong)
		d.awaitCommand(d.at(d.root, "conflict", "--keep="+d.Members[0].Name,
			"--data-dir="+wrong.Dir, "--yes")...)
	}
	if d.has(pods|autopilot) && d.voters > 2 { // with two, the alarm also names the correct member
		d.boot(wrong)
		d.awaitRoot(wrong)
	} else {
		d.replaceManually(wrong)
	}
	if now := tenantMembers(wrong); now != intact {
		d.T.Fatalf("the members of logical clusters have changed from %q to %q", intact, now)
	}
	expectHashes(1)
	d.admin("alarm", "disarm")
}

// crashLoop follows recovery/kubernetes.md#pod-in-crashloopbackoff.
func crashLoop(d *drill) {
	d.install()
	m := d.Members[d.voters-1]
	intact := tenantMembers(m)
	d.stopForMaintenance(m)
	d.corrupt(filepath.Join(m.Dir, "log", "[0-9]*"))
	release := d.holdFaults() // another cause of the exit would hide this one
	if d.boot(m); m.AwaitExit() == 0 || !strings.Contains(m.LastLine(), "corrupt") {
		d.T.Fatalf("%s has exited with: %s", m.Name, m.LastLine())
	}
	release()
	d.setAside([]*harness.Member{m})
	d.boot(m)
	m.AwaitLog("Moved the data")
	d.finish(d.begin(d.at(d.root, "member", "replace", m.Name, m.PeerURL())...))
	if d.awaitReady(m); tenantMembers(m) != intact {
		d.T.Fatalf("the logical clusters on %s were replaced", m.Name)
	}
}

// corrupt overwrites the start of the files that match a pattern.
func (d *drill) corrupt(pattern string) {
	paths, _ := filepath.Glob(pattern)
	for _, path := range paths {
		file, err := os.OpenFile(path, os.O_WRONLY, 0)
		d.must(err)
		_, err = file.WriteString("rot!")
		d.must(errors.Join(err, file.Close()))
	}
}

// tenantMembers returns the IDs of the members of logical clusters on a machine's disk.
func tenantMembers(m *harness.Member) (ids string) {
	dirs, _ := filepath.Glob(filepath.Join(m.Dir, datadir.ClustersDir, "*", "[0-9]"))
	for _, dir := range dirs {
		id, _ := datadir.ReadIdentity(vfs.Default, dir)
		ids += id.Member.String() + " "
	}
	return ids
}

// repairDatabase follows recovery/repair-database.md for a running member.
func repairDatabase(d *drill) {
	m := d.Members[d.voters-1]
	damaged := oneOf([]*harness.Member{m}, d.Members)
	for _, m := range damaged {
		m.Flags = append(m.Flags, "--corrupt-check-time=1s")
	}
	d.install()
	id, state := m.Header().MemberId, datadir.StatePath(vfs.Default, m.Dir)
	if len(damaged) > 1 {
		defer d.holdFaults()() // no member could restart
	}
	for _, m := range damaged {
		d.corrupt(filepath.Join(datadir.StatePath(vfs.Default, m.Dir), "db-*", "MANIFEST-*"))
	}
	if !d.has(autopilot) {
		var repairs [][]string
		for _, m := range damaged {
			command := "kvorum member repair " + m.Name
			repairs = append(repairs, d.printed(d.awaitAdvice(d.root, command), command))
		}
		for _, voter := range d.voting() {
			if _, err := d.try(d.at(d.root, "status", "--can-stop="+voter.Name)...); err == nil {
				d.T.Fatalf("%s can stop, although %s is corrupt", voter.Name, m.Name)
			}
		}
		for _, repair := range repairs {
			d.admin(repair...)
		}
	}
	d.UntilTrue("the corrupt database is set aside", func() bool {
		kept, _ := filepath.Glob(filepath.Join(state, "corrupt-db-*"))
		return len(kept) > 0
	})
	d.stopForMaintenance(m)
	if d.start(m); m.Header().MemberId != id {
		d.T.Fatalf("%s was replaced instead of repaired", m.Name)
	}
}

// lostArchive follows backup-and-restore.md#the-archive-was-emptied-or-replaced.
func lostArchive(d *drill) {
	d.install()
	d.verifyArchive()
	d.stop(d.Members...)
	d.must(os.Rename(d.path("archive"), d.path("lost-archive")))
	d.must(os.Mkdir(d.path("archive"), 0o700))
	d.start(d.Members...)
	const accept = "kvorum archive accept"
	d.awaitAdvice(d.root, accept)
	accepted := make(map[string]bool)
	d.await("every new archive is accepted", func(context.Context) error {
		out, err := d.execute(d.at(d.root, "status")...)
		for line := range strings.Lines(out.Stderr) {
			if strings.Contains(line, accept) && !accepted[line] {
				accepted[line] = true
				d.run(d.printed(line, accept)...)
			}
		}
		return err
	})
	d.verifyArchive()
}

// mergeKeys follows recovery/history-conflict.md#merge-keys.
func mergeKeys(d *drill) {
	d.install()
	d.awaitWritable() // updates the IDs of the stores
	d.admin("snapshot", "save", "--all", d.path("other"))
	for _, s := range d.stores {
		d.run(d.at(s, "del", ownerKey)...)
	}
	d.startClients()
	for _, s := range d.stores {
		snapshot := filepath.Join(d.path("other"), "root.db")
		if s != d.root {
			snapshot = filepath.Join(d.path("other"), "clusters", s.name+"-"+s.id+".db")
		}
		scratch, keys := d.newMachine(), d.path(s.name+".yaml")
		d.run("snapshot", "restore", snapshot, "--data-dir="+scratch.Dir, "--rehearsal")
		flags := d.serveScratch(scratch, s)
		d.run(append([]string{"subtree", "export", "public/", "--file=" + keys}, flags...)...)
		d.run(d.at(s, "subtree", "import", keys, "--dry-run")...)
		d.run(d.at(s, "subtree", "import", keys)...)
		d.stop(scratch)
		d.must(os.Remove(keys))
	}
}
