package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/storage/datadir"
)

// checkConfig returns the command that checks the member's flags, with more of them.
func (s *served) checkConfig(more ...string) []string {
	return slices.Concat([]string{"check", "config", "--"}, s.args, more)
}

// TestEmptyRootPasswordRequiresAuthentication also checks a running member, whose database does not
// have its latest changes yet.
func TestEmptyRootPasswordRequiresAuthentication(t *testing.T) {
	const empty, refusal = "--initial-root-password=", "authentication is disabled"
	s, _ := newMember(t, t.TempDir(), "a", "--bcrypt-cost=4")
	s.start(t)
	expect(t, 1, s.checkConfig(empty), refusal)
	s.halt()
	expect(t, exitUsage, append(slices.Clone(s.args), empty), refusal)

	flags := slices.Clip(s.args)
	s.args = append(flags, "--initial-root-password=secret")
	s.start(t)
	s.args = append(flags, empty)
	expect(t, 0, s.checkConfig())
	s.halt()
	s.start(t)
	expect(t, 0, s.command("auth", "disable", "--user=root:secret"))
	expect(t, 1, s.checkConfig(), refusal)
}

func TestEmptyArchiveKeyStopsTheBackup(t *testing.T) {
	dir, archive := t.TempDir(), t.TempDir()
	s, _ := newMember(t, dir, "a")
	s.start(t)
	s.halt()
	s.args = append(s.args, "--archive="+archive, "--archive-key=")
	expect(t, 1, s.checkConfig(), "--archive-key is empty")
	s.start(t)
	expect(t, 0, s.command("put", "key", "value"))
	awaitResult(t, 1, s.command("status"), "--archive-key is empty")
	if files, err := os.ReadDir(archive); len(files) > 0 || err != nil {
		t.Errorf("the archive has %v (%v)", files, err)
	}
}

// TestEmptyMemberWaitsBesideItsBackup runs without autopilot. The other initial members may start
// after the backup has begun.
func TestEmptyMemberWaitsBesideItsBackup(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	volumes, archive := filepath.Join(t.TempDir(), "volumes"), t.TempDir()+"/new"
	members := newFounders(t, volumes, []string{"a", "b", "c"}, "--archive="+archive, stableLeader)
	a, b, late := members[0], members[1], members[2]
	expect(t, 0, a.checkConfig(), "does not exist")
	must(t)(nil, os.Mkdir(archive, 0o700)) // fails if the check has created it
	a.run(t)
	b.run(t)
	eventually(t, a.command("put", "key", "value"), "")
	awaitArchived(t, archive, 2)
	eventually(t, late.checkConfig(), "") // a probe of the quorum can time out
	late.start(t)
	for _, m := range members {
		m.halt()
	}

	must(t)(nil, os.Rename(volumes, volumes+".unmounted"))
	expect(t, 1, a.checkConfig(), "found a backup")
	a.run(t)
	a.log.await(t, "does not bootstrap a new one", "found a backup")
}

func TestBitnamiRestoreStopsOnlyABootstrap(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	const variable = "ETCD_DISASTER_RECOVERY"
	dir := t.TempDir()
	withData, _ := newMember(t, dir, "a")
	withData.start(t)
	withData.halt()

	t.Setenv(variable, "yes")
	environment := filepath.Join(dir, "environment")
	must(t)(nil, os.WriteFile(environment, []byte(variable+"=yes\n"), 0o600))
	empty, _ := newMember(t, dir, "b")
	expect(t, 1, slices.Insert(empty.checkConfig(), 2, "--env-file="+environment), variable)
	expect(t, exitUsage, empty.args, "would bootstrap an empty cluster")
	withData.start(t)
}

func TestCheckConfigReadsTheEnvironmentAsSystemd(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	s, _ := newMember(t, dir, "a")
	check := func(files ...string) []string {
		args := s.checkConfig()
		for i, content := range files {
			path := filepath.Join(dir, fmt.Sprint("environment-", i))
			must(t)(nil, os.WriteFile(path, []byte(content), 0o600))
			args = slices.Insert(args, 2+i, "--env-file="+path)
		}
		return args
	}
	const restricted = "ETCD_CLIENT_CERT_AUTH=true\r\n"
	expect(t, 1, check("[security]\r\n"+restricted), "no client URL uses TLS")
	expect(t, 1, check(restricted, "A=1"), "no client URL uses TLS")
	expect(t, 0, check(restricted, "ETCD_CLIENT_CERT_AUTH=false"), "passes")
	expect(t, 0, check("export "+restricted), "line 1: systemd ignores")
	expect(t, 0, check("\ufeff"+restricted), "byte order mark")
	expect(t, 1, check("export ETCD_AUTO_TLS=true\n"+restricted), "line 1: systemd ignores")

	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	t.Setenv("AWS_CA_BUNDLE", "") // restored after the command has set it
	archive := "KVORUM_ARCHIVE=s3://bucket?region=r&endpoint=http://" + freeAddress(t)
	expect(t, 1, check(archive+"\nAWS_CA_BUNDLE=missing.pem"), "missing.pem")
}

// TestRefusalLeavesEtcdsData uses settings that only a running member needs.
func TestRefusalLeavesEtcdsData(t *testing.T) {
	for flag, want := range map[string]string{
		"--auth-token=jwt":          "sign-method",
		"--audit-log=missing/audit": "--audit-log",
		"--initial-root-password=":  "--initial-root-password is empty",
	} {
		dir := t.TempDir()
		data := filepath.Join(dir, "a")
		must(t)(nil, os.CopyFS(data, os.DirFS("../../internal/feature/migration/etcddir/testdata/3.7.3")))
		s, _ := newMember(t, dir, "a")
		expect(t, 1, s.checkConfig(flag), want)
		r := runLine(t, "", append(s.args, flag)...)
		if !strings.Contains(r.errOut, want) || datadir.Started(vfs.Default, data) {
			t.Errorf("%s: expected a refusal before the migration, got %v", flag, r)
		}
	}
}
