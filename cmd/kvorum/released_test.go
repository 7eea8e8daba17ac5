package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/authpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/kvorum/kvorum/internal/storage/datadir"
)

// releasesDir has one directory per release, created by "make release". See
// docs/internals/releasing.md for its contents.
const releasesDir = "../../testdata/releases"

const (
	releasedPassword = "rootpw"
	releasedMembers  = "members\n" // starts the last section of a listing
)

// releases returns the directories of all releases.
func releases(t *testing.T) []string {
	t.Helper()
	dirs, err := filepath.Glob(filepath.Join(releasesDir, "*"))
	if err != nil || len(dirs) == 0 {
		t.Fatalf("no releases in %s: %v", releasesDir, err)
	}
	return dirs
}

// TestReleasedData opens a copy of each release's data directory and checks its contents. It then
// writes more, and checks that everything survives a restart.
func TestReleasedData(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	for _, release := range releases(t) {
		t.Run(filepath.Base(release), func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			unpack(t, filepath.Join(release, "data.tar.gz"), dir)
			if r := runLine(t, "", "inspect", dir); r.status != 0 {
				t.Fatalf("kvorum inspect: %v", r)
			}
			openReleased(t, dir, readFile(t, filepath.Join(release, "state.txt")), "--name=second")
		})
	}
}

// TestReleasedDataWithSeparateLog is like TestReleasedData. Earlier releases recorded only the path
// of a separate Raft log.
func TestReleasedDataWithSeparateLog(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	for _, release := range releases(t) {
		t.Run(filepath.Base(release), func(t *testing.T) {
			dir, wal := filepath.Join(t.TempDir(), "data"), t.TempDir()
			unpack(t, filepath.Join(release, "data.tar.gz"), dir)
			must(t)(nil, os.Rename(filepath.Join(dir, "log"), filepath.Join(wal, "log")))
			d, err := datadir.Open(vfs.Default, dir)
			must(t)(d, err)
			must(t)(nil, d.Update(func(id *datadir.Identity) { id.LogDir = wal }))
			must(t)(nil, d.Close())
			mustRun(t, nil, "inspect "+dir)
			openReleased(t, dir, readFile(t, filepath.Join(release, "state.txt")), "--name=second",
				"--wal-dir="+wal)
		})
	}
}

// TestReleasedSnapshot imports the snapshot file that each release saved.
func TestReleasedSnapshot(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	for _, release := range releases(t) {
		t.Run(filepath.Base(release), func(t *testing.T) {
			tmp := t.TempDir()
			file, dir := filepath.Join(tmp, "snapshot.db"), filepath.Join(tmp, "data")
			content := gunzip(t, filepath.Join(release, "snapshot.db.gz"))
			must(t)(nil, os.WriteFile(file, content, 0o600))
			mustRun(t, nil, "snapshot status "+file,
				"snapshot restore "+file+" --bump-revision 0 --data-dir "+dir)
			state, _, _ := strings.Cut(readFile(t, filepath.Join(release, "state.txt")),
				releasedMembers)
			openReleased(t, dir, state)
		})
	}
}

// TestReleasedArchive restores the archive of each release. Then the member that wrote the
// archive continues it, and a second restore includes what was written since.
func TestReleasedArchive(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	for _, release := range releases(t) {
		if filepath.Base(release) == "e8515da" { // this release had no archives
			continue
		}
		t.Run(filepath.Base(release), func(t *testing.T) {
			tmp := t.TempDir()
			archive, dir := filepath.Join(tmp, "archive"), filepath.Join(tmp, "data")
			unpack(t, filepath.Join(release, "archive.tar.gz"), archive)
			unpack(t, filepath.Join(release, "data.tar.gz"), dir)
			restore := func(dir string, args ...string) bool {
				args = append([]string{"restore", "--from=" + archive, "--data-dir=" + dir},
					args...)
				return runLine(t, "", args...).status == 0
			}
			state, _, _ := strings.Cut(readFile(t, filepath.Join(release, "state.txt")),
				releasedMembers)
			restored := filepath.Join(tmp, "restored")
			mustRun(t, nil, "restore --keep-revisions --from="+archive+" --data-dir="+restored)
			openReleased(t, restored, state)

			s := newServe(t, dir)
			s.args = append(s.args, "--name=second", "--archive="+archive)
			s.start(t)
			put, err := releasedClient(t, s.client, true).Put(t.Context(), "written later", "x")
			must(t)(put, err)
			awaitRestorable(t, put.Header.Revision, restore)
		})
	}
}

// eachSince unpacks a file that releases have had since first, and runs test on each copy.
func eachSince(t *testing.T, first, file string, test func(t *testing.T, dir string)) {
	earlier := []string{"e8515da", "8451e20", "0.2.0", "0.3.0", "0.4.0"}
	earlier = earlier[:slices.Index(earlier, first)]
	for _, release := range releases(t) {
		if name := filepath.Base(release); !slices.Contains(earlier, name) {
			t.Run(name, func(t *testing.T) {
				dir := t.TempDir()
				unpack(t, filepath.Join(release, file), dir)
				test(t, dir)
			})
		}
	}
}

// TestReleasedPair starts the surviving member of a pair, which has a quorum only with the record
// of its witness. Its prefix quotas and the attribution of its changes must still apply.
func TestReleasedPair(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	eachSince(t, "0.2.0", "pair.tar.gz", func(t *testing.T, dir string) {
		s, _ := newMember(t, dir, "a", "--autopilot", "--witness="+filepath.Join(dir, "witness"),
			stableLeader) // a call to the witness is limited to three election timeouts
		for range 2 {
			s.start(t)
			expect(t, 0, s.command("get", "/a/", "--prefix"), "flushed", "single-copy")
			expectOutput(t, s, "quota list -o json", 0, `"prefix":"/a/","keys":2,"max_keys":2,`+
				`.*"prefix":"/b/".*"max_bytes":1024`)
			expect(t, exitFailure, s.command("put", "/a/3", "v"), "limits its keys to 2")
			expect(t, 0, s.command("put", "/b/1", "v"))
			for _, key := range []string{"/a/1", "/a/2"} {
				expectOutput(t, s, "history "+key, 0, `20\S+Z +put +- +127\.0\.0\.1:\d+`)
			}
			s.halt()
		}
	})
}

// TestReleasedMigratedDirectory opens a directory that a release migrated from etcd, and deletes
// etcd's files, which succeeds only if their fingerprint still matches.
func TestReleasedMigratedDirectory(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	eachSince(t, "0.2.0", "migrated.tar.gz", func(t *testing.T, dir string) {
		data := filepath.Join(dir, "migrated")
		expect(t, 0, []string{"inspect", data})
		openReleased(t, data, readFile(t, filepath.Join(dir, "state.txt")), "--name=migrated")
		expect(t, 0, []string{"forget-etcd", data})
	})
}

// awaitRestorable polls until restore, which runs "kvorum restore", succeeds for a revision.
func awaitRestorable(t *testing.T, revision int64, restore func(dir string, args ...string) bool) {
	t.Helper()
	deadline := time.After(time.Minute)
	for !restore(filepath.Join(t.TempDir(), "data"), fmt.Sprint("--rev=", revision)) {
		select {
		case <-time.After(100 * time.Millisecond):
		case <-deadline:
			t.Fatalf("revision %d cannot be restored from the archive", revision)
		}
	}
}

// openReleased starts a member on dir twice. It checks the listing against want each time, and that
// a write survives the restart. If want has no member section, as for a restored cluster, the
// members are not compared.
func openReleased(t *testing.T, dir, want string, more ...string) {
	t.Helper()
	var revision int64
	if _, err := fmt.Sscanf(want, "revision %d", &revision); err != nil {
		t.Fatal(err)
	}
	s := newServe(t, dir)
	s.args = append(s.args, more...)
	for round := range 2 {
		s.start(t)
		c := releasedClient(t, s.client, true)
		got, err := listing(t.Context(), c, revision)
		if err != nil {
			t.Fatalf("start %d: %v", round, err)
		}
		if !strings.Contains(want, releasedMembers) {
			got, _, _ = strings.Cut(got, releasedMembers)
		}
		if got != want {
			t.Fatalf("start %d: the state is\n%s\nwant\n%s", round, got, want)
		}
		key := "written later"
		if resp, err := c.Get(t.Context(), key); err != nil || len(resp.Kvs) != round {
			t.Fatalf("start %d: %v, %v", round, resp, err)
		}
		if _, err := c.Put(t.Context(), key, "by a later release"); err != nil {
			t.Fatal(err)
		}
		_ = c.Close()
		s.stop()
		if status := <-s.result; status != 0 {
			t.Fatalf("start %d: the member exited with status %d:\n%s", round, status, s.log)
		}
	}
}

// releasedClient returns an etcd client, which authenticates as root if users is set.
func releasedClient(t *testing.T, address string, users bool) *clientv3.Client {
	t.Helper()
	cfg := clientv3.Config{
		Endpoints:   []string{"http://" + address},
		DialTimeout: time.Minute,
		Logger:      zap.NewNop(),
	}
	if users {
		cfg.Username, cfg.Password = "root", releasedPassword
	}
	c, err := clientv3.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// listing describes the contents of a cluster at a revision: the keys at the compact revision,
// every change since, and the leases, users, roles and members.
func listing(ctx context.Context, c *clientv3.Client, revision int64) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var b strings.Builder
	compacted, err := compactRevision(ctx, c)
	if err != nil {
		return "", err
	}
	fmt.Fprintf(&b, "revision %d, compacted at %d\n", revision, compacted)
	for _, at := range []int64{compacted, revision} {
		keys, err := c.Get(ctx, "", clientv3.WithFromKey(), clientv3.WithRev(at))
		if err != nil {
			return "", err
		}
		fmt.Fprintf(&b, "keys at %d\n", at)
		for _, kv := range keys.Kvs {
			fmt.Fprintf(&b, "  %q = %q created %d changed %d version %d lease %x\n",
				kv.Key, kv.Value, kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease)
		}
	}
	err = errors.Join(listChanges(ctx, c, &b, compacted+1, revision), listLeases(ctx, c, &b),
		listUsers(ctx, c, &b), listMembers(ctx, c, &b))
	return b.String(), err
}

// compactRevision returns the compact revision, taken from the error of a watch from revision 1.
func compactRevision(ctx context.Context, c *clientv3.Client) (int64, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	resp := <-c.Watch(ctx, "", clientv3.WithFromKey(), clientv3.WithRev(1))
	if resp.CompactRevision == 0 {
		return 0, fmt.Errorf("nothing is compacted: %w", errors.Join(resp.Err(), ctx.Err()))
	}
	return resp.CompactRevision, nil
}

func listChanges(
	ctx context.Context, c *clientv3.Client, b *strings.Builder, from, to int64,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	fmt.Fprintf(b, "changes\n")
	for resp := range c.Watch(ctx, "", clientv3.WithFromKey(), clientv3.WithRev(from)) {
		if err := resp.Err(); err != nil {
			return err
		}
		for _, e := range resp.Events {
			if e.Kv.ModRevision <= to {
				fmt.Fprintf(b, "  %d %s %q = %q created %d version %d lease %x\n", e.Kv.ModRevision,
					e.Type, e.Kv.Key, e.Kv.Value, e.Kv.CreateRevision, e.Kv.Version, e.Kv.Lease)
			}
		}
		if resp.Header.Revision >= to && len(resp.Events) > 0 &&
			resp.Events[len(resp.Events)-1].Kv.ModRevision >= to {
			return nil
		}
	}
	return ctx.Err()
}

func listLeases(ctx context.Context, c *clientv3.Client, b *strings.Builder) error {
	leases, err := c.Leases(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(b, "leases\n")
	slices.SortFunc(leases.Leases, func(x, y clientv3.LeaseStatus) int { return int(x.ID - y.ID) })
	for _, l := range leases.Leases {
		ttl, err := c.TimeToLive(ctx, l.ID, clientv3.WithAttachedKeys())
		if err != nil {
			return err
		}
		fmt.Fprintf(b, "  %x for %d s: %q\n", l.ID, ttl.GrantedTTL, ttl.Keys)
	}
	return nil
}

func listUsers(ctx context.Context, c *clientv3.Client, b *strings.Builder) error {
	status, err := c.AuthStatus(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(b, "authentication %t\n", status.Enabled)
	users, err := c.UserList(ctx)
	if err != nil {
		return err
	}
	for _, name := range users.Users {
		user, err := c.UserGet(ctx, name)
		if err != nil {
			return err
		}
		fmt.Fprintf(b, "  user %s: %q\n", name, user.Roles)
	}
	roles, err := c.RoleList(ctx)
	if err != nil {
		return err
	}
	for _, name := range roles.Roles {
		role, err := c.RoleGet(ctx, name)
		if err != nil {
			return err
		}
		fmt.Fprintf(b, "  role %s:", name)
		for _, p := range role.Perm {
			fmt.Fprintf(b, " %s %q to %q", authpb.Permission_Type(p.PermType), p.Key, p.RangeEnd)
		}
		fmt.Fprintln(b)
	}
	return nil
}

func listMembers(ctx context.Context, c *clientv3.Client, b *strings.Builder) error {
	members, err := c.MemberList(ctx)
	if err != nil {
		return err
	}
	b.WriteString(releasedMembers)
	for _, m := range members.Members {
		// Omit the URLs, which a member republishes when it starts.
		fmt.Fprintf(b, "  %x %q learner %t\n", m.ID, m.Name, m.IsLearner)
	}
	return nil
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func gunzip(t *testing.T, name string) []byte {
	t.Helper()
	r, err := gzip.NewReader(strings.NewReader(readFile(t, name)))
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	content, err := io.ReadAll(r)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return content
}

// unpack extracts a gzipped tar file into dir.
func unpack(t *testing.T, archive, dir string) {
	t.Helper()
	r := tar.NewReader(bytes.NewReader(gunzip(t, archive)))
	for {
		h, err := r.Next()
		if err == io.EOF {
			return
		}
		if err != nil {
			t.Fatalf("%s: %v", archive, err)
		}
		name := filepath.Join(dir, filepath.FromSlash(h.Name))
		content, err := io.ReadAll(r)
		if err == nil {
			err = errors.Join(os.MkdirAll(filepath.Dir(name), 0o700),
				os.WriteFile(name, content, 0o600))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
