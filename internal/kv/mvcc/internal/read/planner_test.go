package read

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kvorum/kvorum/internal/util/assert"
)

func TestMain(m *testing.M) {
	assert.Enable()
	m.Run()
}

// withField returns a request for the first keys of a range, in which one more field is set.
func withField(t *testing.T, field protoreflect.FieldDescriptor) *pb.RangeRequest {
	req := &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("z"), Limit: 1}
	value, known := map[protoreflect.Kind]protoreflect.Value{
		protoreflect.BoolKind:  protoreflect.ValueOfBool(true),
		protoreflect.Int64Kind: protoreflect.ValueOfInt64(5),
		protoreflect.EnumKind:  protoreflect.ValueOfEnum(2),
		protoreflect.BytesKind: protoreflect.ValueOfBytes(nil),
	}[field.Kind()]
	if !known {
		t.Fatalf("field %s has a new type: add a value for it", field.Name())
	}
	req.ProtoReflect().Set(field, value)
	return req
}

// TestPlannerKnowsEveryOption fails if etcd's request or the options gain a field that the planner
// does not consider.
func TestPlannerKnowsEveryOption(t *testing.T) {
	notOptions := []protoreflect.Name{"key", "serializable"}
	plans := map[protoreflect.Name]plan{
		"range_end": getLatest, "limit": listInOrder, "revision": listInOrder,
		"sort_order": listLastKeys, "sort_target": sortFirstKeys,
		"keys_only": listInOrder, "count_only": countKeys,
		"min_mod_revision": loadAll, "max_mod_revision": loadAll,
		"min_create_revision": loadAll, "max_create_revision": loadAll,
	}
	base := reflect.ValueOf(optionsOf(&pb.RangeRequest{RangeEnd: []byte("z"), Limit: 1}))
	unreached := leavesOf(base)
	fields := new(pb.RangeRequest).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		name := fields.Get(i).Name()
		if slices.Contains(notOptions, name) {
			continue
		}
		o := optionsOf(withField(t, fields.Get(i)))
		changed := 0
		for option, value := range leavesOf(reflect.ValueOf(o)) {
			if value != leavesOf(base)[option] {
				changed++
				delete(unreached, option)
			}
		}
		if changed != 1 {
			t.Errorf("field %s sets %d options, want 1: read it in optionsOf", name, changed)
		}
		if want, listed := plans[name]; !listed || o.plan() != want {
			t.Errorf("field %s results in plan %d: check options.plan, and list the field here",
				name, o.plan())
		}
		excludes := o.filter.excludes(metadata{1, 1, 1}) || o.filter.excludes(metadata{9, 9, 9})
		if excludes != o.filter.isSet() {
			t.Errorf("field %s sets a filter that excludes nothing", name)
		}
	}
	for option := range unreached {
		t.Errorf("no field of the request sets option %s", option)
	}
}

// leavesOf returns the values of a struct's fields by name, including those of nested structs.
func leavesOf(v reflect.Value) map[string]string {
	leaves := make(map[string]string)
	for i := range v.NumField() {
		if field := v.Field(i); field.Kind() == reflect.Struct {
			maps.Copy(leaves, leavesOf(field))
		} else {
			leaves[v.Type().Field(i).Name] = fmt.Sprint(field)
		}
	}
	return leaves
}

func TestPlanLimitsTheMatches(t *testing.T) {
	const byMod, ascend = pb.RangeRequest_MOD, pb.RangeRequest_ASCEND
	for name, c := range map[string]struct {
		options
		plan    plan
		matches int
	}{
		"all keys":            {options{}, listInOrder, noLimit},
		"all keys backward":   {options{order: pb.RangeRequest_DESCEND}, listInOrder, noLimit},
		"the first keys":      {options{limit: 3, order: ascend}, listInOrder, 4},
		"the highest limit":   {options{limit: math.MaxInt64}, listInOrder, noLimit},
		"a target alone":      {options{limit: 3, target: byMod}, sortFirstKeys, 4},
		"a target and order":  {options{limit: 3, target: byMod, order: ascend}, loadAll, noLimit},
		"a filtered count":    {options{countOnly: true, filter: filter{minMod: 1}}, countKeys, 0},
		"a filtered key":      {options{single: true, filter: filter{minMod: 1}}, loadAll, noLimit},
		"an older key":        {options{single: true, revision: 1}, loadAll, noLimit},
		"a key without value": {options{single: true, keysOnly: true}, loadAll, noLimit},
	} {
		if got := c.options.plan(); got != c.plan || c.maxMatches() != c.matches {
			t.Errorf("%s: plan %d with %d matches, want %d with %d", name, got, c.maxMatches(),
				c.plan, c.matches)
		}
	}
}

func TestScanOfAFilteredRangeIsABug(t *testing.T) {
	defer func() {
		if err, _ := recover().(error); !errors.Is(err, assert.ErrBroken) {
			t.Errorf("got %v, want a failed assertion", err)
		}
	}()
	_, _ = new(Reader).Scan(t.Context(), &pb.RangeRequest{RangeEnd: []byte{0}, MinModRevision: 1})
}
