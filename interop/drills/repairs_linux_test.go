package drills

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/kvorum/kvorum/internal/testutil/divergetest"
)

// corruptAlarm follows disaster-recovery.md#recover-from-data-corruption after one value has
// changed on the last voter.
func corruptAlarm(d *drill) {
	const value = "the original value"
	for _, m := range d.Members {
		m.Flags = append(m.Flags, "--corrupt-check-time=1s")
	}
	d.install()
	revision, wrong := d.put(d.root, "diverges", value), d.Members[d.voters-1]
	d.recordContents()
	d.checkWrites(d.root, wrong)
	before := wrong.Header().MemberId
	d.admin("defrag") // it flushes the database
	d.stop(wrong)
	d.must(divergetest.Change(wrong.Dir, value))
	d.boot(wrong)
	if d.has(autopilot) && d.voters > 2 {
		d.await("autopilot has repaired "+wrong.Name, func(ctx context.Context) error {
			resp, err := wrong.Etcd().Get(ctx, "diverges")
			if err == nil && string(resp.Kvs[0].Value) != value {
				return fmt.Errorf("it serves %q", resp.Kvs[0].Value)
			}
			return err
		})
		return
	}
	hashkv := d.printed(d.awaitAdvice(d.root, "kvorum hashkv"), "kvorum hashkv")
	if list := d.admin("alarm", "list"); d.voters > 2 &&
		!strings.Contains(list, fmt.Sprintf("%x", before)) {
		d.T.Fatalf("the alarm does not name %s:\n%s", wrong.Name, list)
	}
	compare := append(d.at(d.root, hashkv...), fmt.Sprint("--rev=", revision))
	if out, err := d.try(compare...); err == nil {
		d.T.Fatalf("the hashes match:\n%s", out)
	}
	for _, m := range d.voting() {
		file := d.path(m.Name + ".db")
		d.run(append(d.at(d.root, "snapshot", "save", file), "--endpoints="+m.ClientURL())...)
		d.run("snapshot", "status", file)
	}
	d.stop(wrong)
	d.Wipe(wrong)
	d.replaceManually(wrong)
	d.admin(hashkv...)
	d.admin("alarm", "disarm")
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

// mergeKeys follows disaster-recovery.md#merge-keys-from-the-other-side.
func mergeKeys(d *drill) {
	d.install()
	d.admin("snapshot", "save", d.path("other.db"))
	d.admin("del", ownerKey)
	d.startClients()
	other := d.newMachine()
	out := d.output("import", "etcd-snapshot", d.path("other.db"), "--data-dir="+other.Dir,
		bumpRevision)
	other.Command = append([]string{d.binary}, d.printed(out, "kvorum serve")...)
	d.must(other.Member.Start("--listen-client-urls=http://"+other.Client,
		"--listen-peer-urls=http://"+other.Peer))
	other.AwaitReady()
	export := []string{"subtree", "export", "public/", "--file=" + d.path("keys.yaml")}
	if d.has(secured) {
		export = append(export, "--user=root:"+rootPassword)
	}
	d.run(append(export, "--endpoints="+other.Client)...)
	d.admin("subtree", "import", d.path("keys.yaml"))
	d.stop(other)
}
