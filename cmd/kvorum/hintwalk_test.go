package main

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/cli"
	"github.com/kvorum/kvorum/internal/cli/kvtext"
	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
)

// hintCase is a failing command and the remedy that its error message gives.
type hintCase struct {
	// line is the command that fails. It is run again after the remedy, unless again is set, which
	// may add flags that the message names.
	line, again string
	// then lists the commands that the message names, in order, with their arguments filled in.
	then []string
	// stillFails is set if the message only helps with diagnosis, so the command keeps failing.
	stillFails bool
	// dialTimeout applies only to the first run of line, because the later commands must connect.
	dialTimeout string
}

// hintWalk runs hint cases and records the error messages that they produce.
type hintWalk struct {
	t        *testing.T
	more     []string // flags for every command
	messages strings.Builder
}

// do triggers an error and follows its hint.
func (w *hintWalk) do(a hintCase) {
	w.t.Helper()
	// Supply the password on standard input, for commands that prompt for it.
	run := func(line string) result {
		words, err := kvtext.SplitWords(line)
		if err != nil {
			w.t.Fatal(err)
		}
		return runLine(w.t, "rootpw\n", append(words, w.more...)...)
	}
	w.t.Setenv("KVORUM_DIAL_TIMEOUT", a.dialTimeout)
	failed := run(a.line)
	w.t.Setenv("KVORUM_DIAL_TIMEOUT", "")
	if failed.status == 0 {
		w.t.Errorf("%s: unexpectedly succeeded: %v", a.line, failed)
		return
	}
	output := failed.errOut
	w.messages.WriteString(output)
	for _, line := range a.then {
		found, _, err := cli.Kvorum.Root().Find(strings.Fields(line))
		if err != nil || !strings.Contains(output, found.CommandPath()) {
			w.t.Errorf("%s: the error does not recommend %s: %s", a.line, line, output)
		}
		if r := run(line); r.status != 0 {
			w.t.Errorf("%s: the error is %sfollowing it, %s failed: %v", a.line, output, line, r)
		}
	}
	again := a.line
	if a.again != "" {
		again = a.again
		for _, word := range strings.Fields(again) {
			flag, _, _ := strings.Cut(word, "=")
			if strings.HasPrefix(flag, "--") && !strings.Contains(a.line, flag) &&
				!strings.Contains(output, flag) {
				w.t.Errorf("%s: the error does not name %s: %s", a.line, flag, output)
			}
		}
	}
	if r := run(again); !a.stillFails && r.status != 0 {
		w.t.Errorf("%s: the error is %sfollowing it, %s failed: %v", a.line, output, again, r)
	}
}

// TestHintsWork triggers errors as a user would, and follows their hints.
func TestHintsWork(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	t.Chdir(t.TempDir())
	dir := t.TempDir()
	s := startServed(t, "http", "--bcrypt-cost=4", "--max-txn-ops=2")
	small := startServed(t, "http", "--quota-backend-bytes=60000")
	large := startServed(t, "http", "--max-txn-ops=3", "--max-request-bytes=2000000")
	address := "--endpoints=" + s.client
	w := &hintWalk{t: t}

	// Connection errors.
	w.do(hintCase{line: "put k v --endpoints=" + freeAddress(t), again: "put k v " + address})
	w.do(hintCase{
		line:  "get k --endpoints=https://" + s.client,
		again: "get k --endpoints=http://" + s.client,
	})
	w.do(hintCase{line: "get k --endpoints=" + s.peer, again: "get k " + address})
	web := httptest.NewServer(http.NotFoundHandler()) // like raftexample's port
	defer web.Close()
	w.do(hintCase{line: "get k --endpoints=" + web.URL, again: "get k " + address})
	silent, err := net.Listen("tcp", "127.0.0.1:0") // simulates a paused member
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	w.do(hintCase{line: "get k --prefix --endpoints=" + silent.Addr().String(),
		again: "get k --prefix " + address, dialTimeout: "200ms"})
	ca, other := certtest.NewAuthority(t, dir, "ca"), certtest.NewAuthority(t, dir, "other")
	server, client, foreign := ca.Issue("server", "server", "127.0.0.1"), ca.Issue("client",
		"client"), other.Issue("foreign", "foreign")
	secure := startServed(t, "https", "--cert-file="+server.Cert, "--key-file="+server.Key,
		"--trusted-ca-file="+ca.File, "--client-cert-auth")
	named := ca.Issue("named", "named", "localhost")
	byName := startServed(t, "https", "--cert-file="+named.Cert, "--key-file="+named.Key)
	at, trust := " --endpoints=https://"+secure.client, " --cacert="+ca.File
	own := " --cert=" + client.Cert + " --key=" + client.Key
	w.do(hintCase{line: "get k --prefix" + at + own, again: "get k --prefix" + at + own + trust})
	w.do(hintCase{line: "get k --prefix" + at + trust, again: "get k --prefix" + at + trust + own})
	w.do(hintCase{
		line:  "get k --prefix" + at + trust + " --cert=" + foreign.Cert + " --key=" + foreign.Key,
		again: "get k --prefix" + at + trust + own,
	})
	expired := ca.IssueExpired("expired", "expired")
	w.do(hintCase{
		line:  "get k --prefix" + at + trust + " --cert=" + expired.Cert + " --key=" + expired.Key,
		again: "get k --prefix" + at + trust + own,
	})
	w.do(hintCase{
		line:  "get k --prefix --endpoints=http://" + byName.client,
		again: "get k --prefix --endpoints=https://" + byName.client, stillFails: true,
	})
	w.do(hintCase{line: "get k --prefix --endpoints=https://" + byName.client + trust,
		again: "get k --prefix --endpoints=https://" +
			strings.Replace(byName.client, "127.0.0.1", "localhost", 1) + trust})
	old := ca.IssueExpired("old", "old", "127.0.0.1")
	outdated := startServed(t, "https", "--cert-file="+old.Cert, "--key-file="+old.Key)
	outdated.log.await(t, "TLS certificate is not valid now")
	w.do(hintCase{line: "get k --endpoints=https://" + outdated.client + trust, stillFails: true})
	noSAN := ca.Issue("nobody", "nobody")
	noSANServer := startServed(t, "https", "--cert-file="+noSAN.Cert, "--key-file="+noSAN.Key)
	w.do(hintCase{line: "get k --prefix --endpoints=https://" + noSANServer.client + trust,
		again: "get k --prefix --insecure-skip-tls-verify --endpoints=https://" +
			noSANServer.client})
	if !strings.Contains(w.messages.String(),
		"the server certificate is valid for localhost, not 127.0.0.1") {
		t.Errorf("the error does not give the name in the certificate: %s", w.messages.String())
	}

	// Missing or duplicate leases, revisions and members.
	w.more = []string{address}
	mustRun(t, w.more, "lease grant 60 --id 78")
	w.do(hintCase{
		line: "lease grant 60 --id 78", then: []string{"lease list"}, again: "lease grant 60",
	})
	w.do(hintCase{line: "put k v --lease 77", then: []string{"lease list"}, stillFails: true})
	w.do(hintCase{line: "lease keep-alive 77 --once", then: []string{"lease list"},
		stillFails: true})
	w.do(hintCase{line: "get k --rev 1000", then: []string{"status -o json"}, again: "get k"})
	mustRun(t, w.more, "put k w", "put k x", "compact 4")
	w.do(hintCase{line: "get k --rev 2", again: "get k --rev 4"})
	w.messages.WriteString(runLine(t, "\nget k --rev=2\n\n\n", "txn", address).errOut)
	w.do(hintCase{line: "member remove 77", then: []string{"member list"}, stillFails: true})
	w.do(hintCase{line: "move-leader 77", then: []string{"member list"}, stillFails: true})
	w.do(hintCase{line: "leader transfer nobody", then: []string{"member list"}, stillFails: true})
	w.do(hintCase{line: "member promote default", then: []string{"member list"}, stillFails: true})
	w.do(hintCase{
		line: "member add twin --peer-urls http://" + s.peer, then: []string{"member list"},
		again: "member list",
	})

	// Limits: a member that is started with the suggested flag accepts the request.
	three := "then\nput a 1\nput b 2\nput c 3\n"
	r := runLine(t, three, "txn", address)
	w.messages.WriteString(r.errOut)
	if r.status == 0 || !strings.Contains(r.errOut, "--max-txn-ops") {
		t.Errorf("too many operations: %v", r)
	}
	if r := runLine(t, three, "txn", "--endpoints="+large.client); r.status != 0 {
		t.Errorf("with a higher limit: %v", r)
	}
	value := strings.Repeat("x", 1_600_000)
	r = runLine(t, "", "put", "big", value, address)
	w.messages.WriteString(r.errOut)
	if r.status == 0 || !strings.Contains(r.errOut, "--max-request-bytes") {
		t.Errorf("a large value: %v", r)
	}
	if r := runLine(t, "", "put", "big", value, "--endpoints="+large.client); r.status != 0 {
		t.Errorf("with a higher limit: %v", r)
	}
	full := "put full " + strings.Repeat("x", 15_000)
	w.more = []string{"--endpoints=" + small.client}
	for range 6 { // any of these writes may exceed the quota
		runLine(t, "", append(strings.Fields(full), w.more...)...)
	}
	w.do(hintCase{line: full, then: []string{"compact " + newestRevision(t, small),
		"alarm disarm"}})
	// The history of a prefix fills the database, while the prefix's own quota is hardly used.
	shared := startServed(t, "http", "--quota-backend-bytes=200000")
	w.more = []string{"--endpoints=" + shared.client}
	mustRun(t, w.more, "quota set --prefix full --max-keys 100")
	rewrite := "put full " + strings.Repeat("x", 9_000)
	for range 24 { // the last of these writes are rejected
		runLine(t, "", append(strings.Fields(rewrite), w.more...)...)
	}
	w.do(hintCase{line: rewrite, then: []string{"compact " + newestRevision(t, shared)}})
	w.more = []string{address}
	mustRun(t, w.more, "quota set --prefix q/ --max-keys 1", "put q/1 v")
	w.do(hintCase{
		line: "put q/2 v", then: []string{"quota list", "quota update --prefix q/ --max-keys 2"},
	})

	// Authentication and authorization.
	w.do(hintCase{line: "user get nobody", then: []string{"user list"}, stillFails: true})
	w.do(hintCase{line: "role get nobody", then: []string{"role list"}, stillFails: true})
	w.do(hintCase{line: "user grant-role nobody nothing", then: []string{"user list"},
		stillFails: true})
	mustRun(t, w.more, "user add twice:pw", "role add twice")
	w.do(hintCase{line: "user add twice:pw", then: []string{"user list"}, stillFails: true})
	w.do(hintCase{line: "role add twice", then: []string{"role list"}, stillFails: true})
	w.do(hintCase{
		line: "user revoke-role twice twice", then: []string{"user get twice"}, stillFails: true,
	})
	w.do(hintCase{
		line: "role revoke-permission twice k", then: []string{"role get twice"}, stillFails: true,
	})
	w.do(hintCase{line: "auth enable", then: []string{"user add root"}, stillFails: true})
	w.do(hintCase{line: "auth enable", then: []string{"user grant-role root root"}})
	w.do(hintCase{line: "get k", again: "get k --user root"})
	w.do(hintCase{line: "get k --user root:wrong", again: "get k --user root --password rootpw"})
	w.more = append(w.more, "--user=root:rootpw")
	mustRun(t, w.more, "user add alice:alicepw")
	w.more = w.more[:1]
	asRoot := " --user=root:rootpw"
	w.do(hintCase{line: "get k --user=alice:alicepw", then: []string{
		"role add readers" + asRoot, "role grant-permission readers read k" + asRoot,
		"user grant-role alice readers" + asRoot,
	}})
	w.do(hintCase{line: "compact 1 --user=alice:alicepw", again: "user list" + asRoot})
	if !strings.Contains(w.messages.String(), "--user root)") {
		t.Errorf("the hint does not recommend the root user: %s", w.messages.String())
	}

	w.do(hintCase{
		line: "user delete root" + asRoot, then: []string{"auth disable" + asRoot},
		again: "user delete root",
	})

	// Every hint must either be triggered above or have a reason in untriggeredHints.
	rows := make(map[string]bool)
	for _, text := range errhint.Texts() {
		rows[text] = true
	}
	output := w.messages.String()
	for row := range rows {
		why, listed := untriggeredHints[row]
		switch met := strings.Contains(output, row); {
		case met && listed:
			t.Errorf("%q was triggered, but is listed in untriggeredHints: %s", row, why)
		case !met && !listed:
			t.Errorf("the hint %q is untested: trigger its error above", row)
		}
	}
	for row := range untriggeredHints {
		if !rows[row] {
			t.Errorf("untriggeredHints lists %q, which is not a hint", row)
		}
	}
}

// newestRevision returns the current revision.
func newestRevision(t *testing.T, s *served) string {
	t.Helper()
	r := runLine(t, "", "get", "full", "-o=json", "--endpoints="+s.client)
	_, rest, found := strings.Cut(r.out, `"revision":`)
	if !found {
		t.Fatalf("get -o json prints no revision: %v", r)
	}
	var revision int64
	if _, err := fmt.Sscan(strings.TrimLeft(strings.Split(rest,
		",")[0], " "), &revision); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(revision)
}

// Reasons why an error cannot be triggered on a single healthy member.
const (
	needsFailure = "requires a member to fail or be overloaded at a specific moment"
	needsOthers  = "requires several members; covered by the tests of the member commands"
	checkedFirst = "the commands check first, so this requires a concurrent change"
)

// untriggeredHints lists the hints that TestHintsWork does not trigger, with the reason. They may
// recommend only diagnostic commands, all of which the test runs for other hints.
var untriggeredHints = map[string]string{
	"run \"kvorum status\" to find unreachable members, or increase --timeout":  needsFailure,
	"identify the inconsistent member with kvorum alarm list and kvorum hashkv": needsFailure,
	"run \"kvorum status\" to find unreachable members":                         needsFailure,
	"run \"kvorum leader\" to find the leader":                                  needsFailure,
	"retry the request; \"kvorum leader\" shows the new leader":                 needsFailure,
	"the request may have been applied: check before retrying, and run \"kvorum" +
		" status\" to check the members": needsFailure,
	"the request may have been applied: check before retrying, and run \"kvorum" +
		" status\" to find unreachable members": needsFailure,
	"retry the request, or use another member with --endpoints": needsFailure,
	"retry later: \"kvorum top\" shows throttled clients, \"kvorum status\" shows lagging " +
		"members, and the server log reports a failing audit log": needsFailure,
	"authenticate again with --user NAME:PASSWORD":                needsFailure,
	"send the request to a voting member: see kvorum member list": needsOthers,
	"find the member that is down with `kvorum status`, and start it before you" +
		" change the membership; if all members are up, one has only just " +
		"connected: retry in 5 s": needsOthers,
	"the change would leave too few started members for a quorum: start or " +
		"remove the unstarted members first (`kvorum member list`)": needsOthers,
	"wait until the learner has caught up (`kvorum status` shows its lag), and " +
		"retry": needsOthers,
	"promote a learner with `kvorum member promote`, remove one with `kvorum " +
		"member remove`, or start the members with a higher --max-learners": needsOthers,
	"expected http://host:port":                                     checkedFirst,
	"omit --user, or enable authentication with kvorum auth enable": checkedFirst,
}
