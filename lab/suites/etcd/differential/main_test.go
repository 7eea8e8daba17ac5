package differential

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/kvorum/kvorum/lab/harness"
)

var subjectFlag = flag.String("subject", "kvorum",
	"system to compare with etcd: kvorum, logical for a logical cluster, or etcd to validate "+
		"the tests")

// shared holds the state common to all tests. The pair of clusters is started once, and each script
// first resets both to the same state.
var shared struct {
	etcd, subject   []string // the programs
	etcdctl         string
	pair            *pair
	subjectIsKvorum bool
}

func TestMain(m *testing.M) {
	flag.Parse()
	t := new(mainTB)
	shared.etcd, shared.etcdctl = []string{harness.Program(t, "3.7")}, harness.Program(t, "etcdctl")
	switch *subjectFlag {
	case "etcd":
		shared.subject = shared.etcd
	case "kvorum", "logical":
		shared.subject = []string{harness.Program(t, "kvorum"), "serve"}
		shared.subjectIsKvorum = true
	default:
		t.Fatal("-subject: expected kvorum, logical or etcd")
	}
	shared.pair = ownPair(t, 3)
	t.status = m.Run()
	t.exit()
}

// mainTB has the methods of testing.TB that the harness calls, for clusters that outlive each test.
type mainTB struct {
	testing.TB
	status   int
	cleanups []func()
}

func (t *mainTB) Helper()                         {}
func (t *mainTB) Context() context.Context        { return context.Background() }
func (t *mainTB) Cleanup(f func())                { t.cleanups = append(t.cleanups, f) }
func (t *mainTB) Failed() bool                    { return t.status != 0 }
func (t *mainTB) Log(args ...any)                 { fmt.Fprintln(os.Stderr, args...) }
func (t *mainTB) Logf(format string, args ...any) { t.Log(fmt.Sprintf(format, args...)) }
func (t *mainTB) Error(args ...any)               { t.Log(args...); t.status = 1 }
func (t *mainTB) Fatal(args ...any)               { t.Error(args...); t.exit() }

func (t *mainTB) exit() {
	for _, cleanup := range slices.Backward(t.cleanups) {
		cleanup()
	}
	os.Exit(t.status)
}
