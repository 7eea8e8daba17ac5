package cdc

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum"
	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/keyspb"
)

// requestMax is effectively unlimited; go test -timeout catches hangs.
const requestMax = time.Hour

// cluster is a single-member cluster and a client for it.
type cluster struct {
	t      *testing.T
	client *client.Client
}

func startCluster(t *testing.T) *cluster {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	member, err := kvorum.Open(kvorum.Config{
		DataDir: t.TempDir(), ClientListeners: []net.Listener{l},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = member.Close() })
	c, err := client.Open(client.Config{Endpoints: []string{l.Addr().String()}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return &cluster{t: t, client: c}
}

// put writes each key with its name as the value.
func (c *cluster) put(keys ...string) (revision int64) {
	c.t.Helper()
	for _, key := range keys {
		revision = c.txn(putOp(key, key, 0))
	}
	return revision
}

// txn applies several operations at one revision.
func (c *cluster) txn(ops ...*pb.RequestOp) (revision int64) {
	c.t.Helper()
	resp, err := c.client.Txn(c.t.Context(), &pb.TxnRequest{Success: ops})
	if err != nil {
		c.t.Fatal(err)
	}
	return resp.Header.Revision
}

func putOp(key, value string, lease int64) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{
		Key: []byte(key), Value: []byte(value), Lease: lease,
	}}}
}

func deleteOp(key string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{
		RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(key)},
	}}
}

// id returns the cluster ID as it appears in a position.
func (c *cluster) id() string {
	c.t.Helper()
	resp, err := c.client.Status(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	return fmt.Sprintf("%x", resp.Header.ClusterId)
}

func (c *cluster) compact(revision int64) {
	c.t.Helper()
	if _, err := c.client.Compact(c.t.Context(), revision); err != nil {
		c.t.Fatal(err)
	}
}

// running is a call of Run in the background.
type running struct {
	t     *testing.T
	lines chan string // standard output
	notes chan string
	stop  context.CancelFunc
	ended chan error
}

// channelWriter sends each line to a channel.
type channelWriter chan string

func (w channelWriter) Write(b []byte) (int, error) {
	for text := range strings.Lines(string(b)) {
		w <- strings.TrimSuffix(text, "\n")
	}
	return len(b), nil
}

func (c *cluster) run(f Flags) *running {
	if f.Progress == 0 {
		f.Progress = 100 * time.Millisecond
	}
	f.Batch, f.OpenArchive = max(f.Batch, 1), OpenArchive
	ctx, stop := context.WithCancel(c.t.Context())
	r := &running{
		t: c.t, lines: make(chan string, 10_000), notes: make(chan string, 10_000), stop: stop,
		ended: make(chan error, 1),
	}
	go func() {
		r.ended <- f.Run(ctx, c.client, requestMax, channelWriter(r.lines), channelWriter(r.notes))
	}()
	c.t.Cleanup(stop)
	return r
}

// end interrupts the run.
func (r *running) end() {
	r.t.Helper()
	r.stop()
	if err := <-r.ended; err != nil {
		r.t.Error(err)
	}
}

// next returns the next line that is not a progress line.
func (r *running) next() string {
	r.t.Helper()
	for {
		select {
		case text := <-r.lines:
			if !strings.HasPrefix(text, `{"type":"progress"`) {
				return text
			}
		case err := <-r.ended:
			r.t.Fatalf("Run returned: %v", err)
		}
	}
}

// attributionPattern matches the attribution of a change that the test's client made.
var attributionPattern = regexp.MustCompile(`,"attribution":\{"time":"20[-0-9T:.]+Z",` +
	`"address":"127\.0\.0\.1:\d+"(,"cause":"lease_revoked")?\}`)

// expect compares the next lines. Each change must also have an attribution, which lines omits.
func (r *running) expect(lines ...string) {
	r.t.Helper()
	for _, want := range lines {
		got := r.next()
		isChange := strings.HasPrefix(got, `{"type":"put"`) ||
			strings.HasPrefix(got, `{"type":"delete"`)
		if attributionPattern.MatchString(got) != isChange {
			r.t.Errorf("missing or unexpected attribution in %s", got)
		}
		if got = attributionPattern.ReplaceAllString(got, ""); got != want {
			r.t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

// until waits for a message that contains text.
func (r *running) until(text string) {
	r.t.Helper()
	for {
		select {
		case note := <-r.notes:
			if strings.Contains(note, text) {
				return
			}
		case err := <-r.ended:
			r.t.Fatalf("Run returned: %v", err)
		}
	}
}

func TestLines(t *testing.T) {
	c := startCluster(t)
	ctx := t.Context()
	lease, err := c.client.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 600})
	if err != nil {
		t.Fatal(err)
	}
	c.put("a")
	c.txn(putOp("a", "<&>", 0), putOp("b", "\xff\x00", 0), putOp("c", "", 0))
	c.txn(deleteOp("a"), putOp("b", "text", 0))
	c.txn(putOp("leased", "1", lease.ID))
	if _, err := c.client.LeaseRevoke(ctx, lease.ID); err != nil {
		t.Fatal(err)
	}
	id := leaseText(lease.ID)
	r := c.run(Flags{To: Stdout, From: 1})
	r.expect(
		`{"type":"put","revision":2,"last":true,"key":"a","value":"a"}`,
		`{"type":"put","revision":3,"key":"a","value":"<&>","old_value":"a"}`,
		`{"type":"put","revision":3,"key":"b","value_base64":"/wA="}`,
		`{"type":"put","revision":3,"last":true,"key":"c","value":""}`,
		`{"type":"delete","revision":4,"key":"a","old_value":"<&>"}`,
		`{"type":"put","revision":4,"last":true,"key":"b","value":"text","old_value_base64":"/wA="}`,
		`{"type":"put","revision":5,"last":true,"key":"leased","value":"1","lease":"`+id+`"}`,
		`{"type":"delete","revision":6,"last":true,"key":"leased","old_value":"1","lease":"`+id+`"}`,
	)
	if got, want := <-r.lines, `{"type":"progress","revision":6,"cluster_id":"`+c.id()+
		`"}`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	r.end()
}

// consumer is an HTTP server that acknowledges requests, unless it is set to reject them.
type consumer struct {
	*httptest.Server
	lines   channelWriter
	refuse  atomic.Int32 // number of requests to reject
	refusal atomic.Int32 // status of the rejections
	tokens  chan string
	seen    int64 // the revision of the last change
}

func startConsumer(t *testing.T) *consumer {
	c := &consumer{lines: make(channelWriter, 10_000), tokens: make(chan string, 10_000)}
	c.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		switch {
		case err != nil || r.Method != http.MethodPost:
			w.WriteHeader(http.StatusOK) // would count as an acknowledgment
		case c.refuse.Add(-1) >= 0:
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(int(c.refusal.Load()))
		default:
			_, _ = c.lines.Write(body)
			c.tokens <- r.Header.Get(tokenHeader)
			w.WriteHeader(http.StatusAccepted)
		}
	}))
	t.Cleanup(c.Close)
	return c
}

// through makes r return the lines that the consumer receives.
func (r *running) through(c *consumer) *running {
	r.lines = c.lines
	return r
}

func lineOf(revision, key string) string {
	return `{"type":"put","revision":` + revision + `,"last":true,"key":"` + key + `","value":"` +
		key + `"}`
}

// nextNew returns the key of the next change, skipping duplicates as a real consumer would.
func (c *consumer) nextNew(r *running) string {
	for {
		text := r.next()
		var l line
		if err := json.Unmarshal([]byte(text), &l); err != nil {
			r.t.Fatal(err)
		}
		if l.Revision > c.seen {
			c.seen = l.Revision
			return *l.Key
		}
	}
}

// TestURLResumesAtStoredPosition checks that delivery resumes in a new process and after rejected
// requests.
func TestURLResumesAtStoredPosition(t *testing.T) {
	t.Parallel()
	c, to := startCluster(t), startConsumer(t)
	c.put("a", "b")
	var got []string
	var tokens []int
	// A request of an interrupted run can still be in flight. It must neither use up a rejection
	// nor record its token during the next run, so each run has its own server.
	endRun := func(r *running) {
		r.end()
		to.Close() // waits for the handlers
		for len(to.tokens) > 0 {
			token, err := strconv.Atoi(<-to.tokens)
			must(t, err)
			tokens = append(tokens, token)
		}
		seen := to.seen
		to = startConsumer(t)
		to.seen = seen
	}
	for _, status := range []int32{http.StatusFound, http.StatusInternalServerError} {
		to.refusal.Store(status)
		to.refuse.Store(2)
		r := c.run(Flags{To: to.URL, From: 2, Name: "n"}).through(to)
		r.until("retrying in 100ms")
		r.until("retrying in 200ms")
		got = append(got, to.nextNew(r), to.nextNew(r))
		endRun(r)
		c.put("c", "d")
	}
	r := c.run(Flags{To: to.URL, Name: "n"}).through(to)
	got = append(got, to.nextNew(r), to.nextNew(r))
	endRun(r)
	if want := []string{"a", "b", "c", "d", "c", "d"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if !slices.IsSorted(tokens) || len(slices.Compact(tokens)) != 3 {
		t.Errorf("the fencing tokens of three runs were %v", tokens)
	}
}

func TestRejectedPositionIsReported(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	c.put("a")
	r := c.run(Flags{To: Stdout, From: 2, Name: "n"})
	r.next()
	_, err := c.client.QuotaSet(t.Context(),
		&keyspb.QuotaSetRequest{Prefix: []byte(keyPrefix), MaxBytes: 1})
	must(t, err)
	c.txn(deleteOp(keyOf("n", "position"))) // so that the next save needs space
	c.put("b")
	r.until("failed to save the position: etcdserver: mvcc: database space exceeded")
	_, err = c.client.QuotaDelete(t.Context(),
		&keyspb.QuotaDeleteRequest{Prefix: []byte(keyPrefix)})
	must(t, err)
	r.end()
}

// TestOneAtATime checks that a second feed with the same name waits for the first, and resumes
// where it stopped.
func TestOneAtATime(t *testing.T) {
	c := startCluster(t)
	first := c.run(Flags{To: Stdout, Name: "n", From: 1})
	c.put("a")
	if got := first.next(); !strings.Contains(got, `"key":"a"`) {
		t.Error(got)
	}
	second := c.run(Flags{To: Stdout, Name: "n", From: 1})
	second.until("is already delivering the feed n; waiting until it exits or is unresponsive " +
		"for 12s")
	c.put("b")
	if got := first.next(); !strings.Contains(got, `"key":"b"`) {
		t.Error(got)
	}
	first.end()
	second.until("resuming after revision")
	c.put("c")
	if got := second.next(); !strings.Contains(got, `"key":"c"`) {
		t.Error(got)
	}
	second.end()
}

// TestCompactedChanges checks that a feed that starts before the compaction revision receives a
// full state, in pages.
func TestCompactedChanges(t *testing.T) {
	c := startCluster(t)
	var keys []string
	for i := range firstPageKeys + 2 {
		keys = append(keys, "k"+string(rune('a'+i)))
	}
	c.put(keys...)
	revision := c.put(keys[0])
	c.compact(revision)
	r := c.run(Flags{To: Stdout, From: 1, Prefix: "k"})
	r.until("have been compacted; sending the full state instead")
	r.expect(`{"type":"state","revision":20,"reason":"compacted"}`)
	for _, key := range keys {
		r.expect(`{"type":"key","revision":20,"key":"` + key + `","value":"` + key + `"}`)
	}
	r.expect(`{"type":"state_end","revision":20,"keys":18}`)
	c.put("other", "kz")
	r.expect(lineOf("22", "kz"))
	r.end()
	// The compaction revision itself is available, but its previous values are not.
	r = c.run(Flags{To: Stdout, From: revision})
	r.expect(`{"type":"put","revision":20,"last":true,"key":"ka","value":"ka",` +
		`"old_value_compacted":true}`)
	r.end()
}

// TestSecretsOfURL checks that a URL's query does not appear in any key, and that positions that
// earlier releases stored under the full URL are migrated separately.
func TestSecretsOfURL(t *testing.T) {
	c, to := startCluster(t), startConsumer(t)
	c.put("a", "b")
	secret := to.URL + "/x?token=s3cret"
	at := []byte(`{"revision":2,"cluster_id":"` + c.id() + `"}`)
	other := to.URL + "/x?token=s3cret2"
	now := []byte(`{"revision":5,"cluster_id":"` + c.id() + `"}`)
	c.txn(putOp(keyOf(secret, "position"), string(at), 0))
	c.txn(putOp(keyOf(other, "position"), string(now), 0))
	r := c.run(Flags{To: secret}).through(to)
	r.until("resuming after revision 2")
	r.expect(lineOf("3", "b"))
	beside := c.run(Flags{To: other})
	beside.until("resuming after revision 5")
	beside.end()
	r.end()
	resp, err := c.client.Range(t.Context(), &pb.RangeRequest{
		Key: []byte(keyPrefix), RangeEnd: []byte("kvorum/changes0"),
	})
	if err != nil || len(resp.Kvs) != 2 {
		t.Errorf("%v, %v", resp, err)
	}
	for _, kv := range resp.Kvs {
		if key := string(kv.Key); !strings.HasPrefix(key, keyPrefix+url.PathEscape(to.URL+"/x?")) ||
			strings.Contains(key, "token") || strings.Contains(key, "s3cret") {
			t.Errorf("a position is in %s", key)
		}
	}
}

// TestHistoryWithoutChanges checks that a history without matching changes is passed in one step,
// and that the position records this.
func TestHistoryWithoutChanges(t *testing.T) {
	t.Parallel()
	c, large := startCluster(t), strings.Repeat("x", 1<<20)
	for range 20 {
		c.txn(putOp("other", large, 0))
	}
	r := c.run(Flags{To: Stdout, Name: "n", From: 1, Prefix: "k", Progress: time.Hour})
	var first line
	if err := json.Unmarshal([]byte(<-r.lines), &first); err != nil {
		t.Fatal(err)
	}
	r.end()
	if first.Type != lineProgress || first.Revision <= 20 {
		t.Errorf("the first line is %+v", first)
	}
	resp, err := c.client.Range(t.Context(), &pb.RangeRequest{Key: []byte(keyOf("n", "position"))})
	if err != nil || len(resp.Kvs) != 1 {
		t.Fatalf("%v, %v", resp, err)
	}
	var kept position
	err = json.Unmarshal(resp.Kvs[0].Value, &kept)
	if err != nil || kept.Revision < first.Revision {
		t.Errorf("progress was reported up to %d, but the stored position is %+v, %v",
			first.Revision, kept, err)
	}
}

// TestReplacedCluster checks that a position ahead of the cluster triggers a full state.
func TestReplacedCluster(t *testing.T) {
	c := startCluster(t)
	c.put("a")
	path := filepath.Join(t.TempDir(), "changes")
	mark := encode(line{Type: lineProgress, Revision: 90})
	if err := os.WriteFile(path, mark, 0o600); err != nil {
		t.Fatal(err)
	}
	r := c.run(Flags{To: path})
	r.until("sending the full state")
	for {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(text, []byte(lineStateEnd)) {
			break
		}
	}
	r.end()
	text, err := os.ReadFile(path)
	if err != nil || !bytes.Contains(text, []byte(`"reason":"replaced"}`+"\n"+
		`{"type":"key","revision":4,"key":"a","value":"a"}`)) {
		t.Errorf("%s, %v", text, err)
	}
}

// TestFileOfAReplacedCluster checks that a replaced cluster is detected from the file's contents,
// even for files from earlier releases, which have no cluster ID. A new cluster on the same
// addresses has the same ID, and may have a higher revision.
func TestFileOfAReplacedCluster(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	first, second := startCluster(t), startCluster(t)
	if first.id() != second.id() {
		t.Fatal("the test requires both clusters to have the same ID")
	}
	first.put("a", "same")
	first.txn(deleteOp("same"))
	second.put("b", "same", "same", "c")
	other := string(encode(line{Type: lineProgress, Revision: 2, ClusterID: "1"}))
	for name, c := range map[string]struct {
		text     string
		replaced bool
	}{
		"other key": {lineOf("2", "a") + "\n", true},
		"other value": {strings.Replace(lineOf("2", "b"), `"value":"b"`, `"value":"1"`, 1) + "\n",
			true},
		"of a state": {`{"type":"key","revision":4,"key":"a","value":"a"}` + "\n" +
			`{"type":"state_end","revision":4,"keys":1}` + "\n", true},
		"other id": {other, true},
		"the same": {lineOf("2", "b") + "\n" + lineOf("3", "same") + "\n" + lineOf("4", "same") +
			"\n", false},
		"no sign": {`{"type":"progress","revision":2}` + "\n", false},
	} {
		path := filepath.Join(dir, name)
		must(t, os.WriteFile(path, []byte(c.text), 0o600))
		r := second.run(Flags{To: path})
		r.until("resuming after revision")
		awaitInFile(t, path, `"key":"c"`)
		r.end()
		got, err := os.ReadFile(path)
		if replaced := strings.Contains(string(got), `"reason":"replaced"`); err != nil ||
			replaced != c.replaced {
			t.Errorf("%s: replaced: %v, %v:\n%s", name, replaced, err, got)
		}
	}

	// End to end, with a file written by this release.
	path := filepath.Join(dir, "whole")
	r := first.run(Flags{To: path, From: 1})
	awaitInFile(t, path, `"delete"`)
	r.end()
	r = first.run(Flags{To: path})
	first.put("d")
	awaitInFile(t, path, `"key":"d"`)
	r.end()
	if got, err := os.ReadFile(path); err != nil || strings.Contains(string(got), `"state"`) {
		t.Errorf("the same cluster: %s, %v", got, err)
	}
	second.put("e")
	r = second.run(Flags{To: path})
	r.until("to keep the two histories separate, pass another file to --to")
	awaitInFile(t, path, `"state_end"`)
	r.end()
}

// awaitInFile waits until a file contains text.
func awaitInFile(t *testing.T, path, text string) {
	t.Helper()
	poll := time.NewTicker(time.Millisecond)
	defer poll.Stop()
	for ; ; <-poll.C {
		if b, _ := os.ReadFile(path); strings.Contains(string(b), text) {
			return
		}
	}
}

// TestOldEtcd checks which versions get progress requests. A progress line that precedes its
// changes would make a restart skip them.
func TestOldEtcd(t *testing.T) {
	for version, want := range map[string]bool{
		"3.3.27": false, "3.4.24": false, "3.4.25": true, "3.5.7": false, "3.5.8": true,
		"3.5.21": true, "3.6.0": true, "3.7.0-alpha.0": true, "4.0.0": true, "": false,
	} {
		if got := hasOrderedProgress(version); got != want {
			t.Errorf("%q: %v", version, got)
		}
	}
}

func TestInvalidFlags(t *testing.T) {
	c := startCluster(t)
	other := filepath.Join(t.TempDir(), "other")
	if err := os.WriteFile(other, []byte("my letters\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	good := Flags{To: Stdout, Progress: time.Second, Batch: 1}
	for _, f := range []struct {
		change func(*Flags)
		want   string
	}{
		{func(f *Flags) { f.To = "" }, "no destination specified"},
		{func(f *Flags) { f.To = "ftp://u:secret@x" }, "--to ftp://...: expected http://"},
		{func(f *Flags) { f.To = "localhost:80/x" }, "write http://localhost:80/x for a URL"},
		{func(f *Flags) { f.To = other }, "does not end with change records"},
		{func(f *Flags) { f.To = t.TempDir() }, "is a directory"},
		{func(f *Flags) { f.To = other + "s/c" }, "create the parent directory first"},
		{func(f *Flags) { f.From = -1 }, "must not be negative"},
		{func(f *Flags) { f.From = 99 }, "the current revision is"},
		{func(f *Flags) { f.Progress = 0 }, "--progress 0s: must be at least 100ms"},
		{func(f *Flags) { f.Batch = 1001 }, "--batch 1001: expected 1 to 1000"},
	} {
		flags := good
		f.change(&flags)
		err := flags.Run(t.Context(), c.client, requestMax, io.Discard, io.Discard)
		if err == nil || !strings.Contains(err.Error(), f.want) {
			t.Errorf("%+v: got %v, want %q", flags, err, f.want)
		}
	}
	if text, err := os.ReadFile(other); string(text) != "my letters\n" {
		t.Errorf("the file is now %q, %v", text, err)
	}
	if resp, err := c.client.Range(t.Context(), &pb.RangeRequest{
		Key: []byte(keyPrefix), RangeEnd: []byte("kvorum/changes0"),
	}); err != nil || resp.Count != 0 {
		t.Errorf("%d keys are left, %v", resp.GetCount(), err)
	}
}
