package logical

import (
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/replica/archive"
)

// withheld lists the fields of the root's member.Config that memberConfig leaves zero.
var withheld = strings.Fields(`
	StrictReconfig ForceReconfig MaxLearners RemoveDeadAfter RemoveDeadFloor
	EtcdVersion StrictAuth StoreFS FollowsEtcd AuthToken LogDir AsEtcd
	ExpectsPeers NamesUnknown InitialIDs ClusterID InitialClusterToken Join ForceNewCluster
	Autopilot AutopilotIfNew LeaderPriority Witness Version Machine Safeguards
	PeerListeners PeerDialer Fairness
	DecideCorrupt CreateDatabase HasQuorum Gone CheckRemoval CheckReplacement Next MemoryBudget
	Observer Unrepairable RevocationLists UnsafeNoSync`)

// fill makes v nonzero, unless it is an interface.
func fill(v reflect.Value) {
	switch {
	case !v.CanSet():
	case v.CanInt():
		v.SetInt(1)
	case v.CanUint():
		v.SetUint(1)
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.String:
		v.SetString("x")
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	case v.Kind() == reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	case v.Kind() == reflect.Func:
		v.Set(reflect.MakeFunc(v.Type(), nil))
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			fill(v.Field(i))
		}
	}
}

// TestEveryFieldIsInheritedOrWithheld requires a decision on each new field of member.Config that
// is not in Tuning.
func TestEveryFieldIsInheritedOrWithheld(t *testing.T) {
	var root member.Config
	fill(reflect.ValueOf(&root).Elem())
	root.FS, root.Logger = vfs.NewMem(), slog.New(slog.DiscardHandler)
	root.AdvertiseClientURLs = []string{"http://m:1"}
	root.Archive.Store = struct{ archive.Store }{}

	cfg := newResources(&root, new(roster)).memberConfig(&Entry{ID: 1, Name: "a"}, "data")
	member := reflect.ValueOf(cfg)
	for _, field := range reflect.VisibleFields(member.Type()) {
		if field.Anonymous || !field.IsExported() {
			continue
		}
		isZero := member.FieldByIndex(field.Index).IsZero()
		switch isWithheld := slices.Contains(withheld, field.Name); {
		case isZero && !isWithheld:
			t.Errorf("logical clusters lack %s: move it to server.Tuning, set it in memberConfig, "+
				"or list it in withheld", field.Name)
		case !isZero && isWithheld:
			t.Errorf("logical clusters receive %s, which is listed in withheld", field.Name)
		}
	}
}
