package command

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/lease"
)

func TestEveryEtcdRequestHasARow(t *testing.T) {
	fields := new(request).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		if f.Message() == nil || f.Number() == headerField {
			continue
		}
		cmd := new(request)
		req := cmd.ProtoReflect().Mutable(f).Message().Interface()
		o := OperationOf(cmd)
		if o.row.field != f.Number() || o.next != nil || !proto.Equal(Of(req), cmd) {
			t.Errorf("%s needs exactly one row in table, with field %d", f.Name(), f.Number())
		}
	}
}

// TestEveryExtensionFieldHasARow checks that each field of Extension survives the log, with all the
// fields of its request.
func TestEveryExtensionFieldHasARow(t *testing.T) {
	source := attribution.Append(nil, &attribution.Source{User: "ada"})
	want := Extension{
		Term: 3, Expired: []lease.ID{4}, Disk: "disk", Replayed: true, Attribution: source,
		Upgrade: Upgrade{Level: 1, ConfigIndex: 5},
	}
	fill(reflect.ValueOf(&want).Elem())
	want.Autopilot.Action.Kind = ActionCompact
	req := new(request)
	SetExtension(req, want)
	data, err := EncodeAs(req, nil, nil, source)
	if err != nil {
		t.Fatal(err)
	}
	c, err := NewReader().Read(append(EncodeUpgrade(want.Upgrade), data...))
	if err != nil {
		t.Fatal(err)
	}
	got := reflect.ValueOf(c.Extension)
	for f, value := range reflect.ValueOf(want).Fields() {
		if !reflect.DeepEqual(got.FieldByIndex(f.Index).Interface(), value.Interface()) {
			t.Errorf("Extension.%s is lost in the log: add a row to table or annotations, or "+
				"extend its encoding", f.Name)
		}
	}
	numbers := map[protowire.Number]bool{}
	for _, c := range codecs {
		numbers[c.field] = true
	}
	if len(numbers) != got.NumField() {
		t.Errorf("Extension has %d fields, but %d field numbers", got.NumField(), len(numbers))
	}
}

// fill sets every exported field below v that is zero.
func fill(v reflect.Value) {
	switch {
	case !v.CanSet():
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			fill(field)
		}
	case !v.IsZero():
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
	case v.Kind() == reflect.String:
		v.SetString("x")
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	default:
		v.Set(reflect.ValueOf(1).Convert(v.Type()))
	}
}

// TestEveryRequestFieldIsReviewed pins the fields of all requests. A new one, also from a new
// version of etcd's API, may need a check in any column of its row, and a feature level.
func TestEveryRequestFieldIsReviewed(t *testing.T) {
	const path = "testdata/operations.txt"
	pinned, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	want := strings.FieldsFunc(string(pinned), func(r rune) bool { return r == '\n' || r == '\r' })
	var got []string
	seen := map[reflect.Type]bool{}
	for _, o := range Operations() {
		name, _ := o.Audit()
		got = append(got, fmt.Sprintf("field %d: %v, level %d, audited as %s", o.row.field,
			o.row.requestType.Elem(), o.Level(), name))
		got = appendFields(got, o.row.requestType, seen)
	}
	for _, line := range got {
		if !slices.Contains(want, line) {
			t.Errorf("review the row in table.go, then add this line to %s:\n%s", path, line)
		}
	}
	for _, line := range want {
		if !slices.Contains(got, line) {
			t.Errorf("%s has a line that the table lacks:\n%s", path, line)
		}
	}
}

// appendFields appends a line for each field of a request type and of the types in it.
func appendFields(lines []string, t reflect.Type, seen map[reflect.Type]bool) []string {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || seen[t] {
		return lines
	}
	seen[t] = true
	add := func(name any, inner any) {
		lines = append(lines, fmt.Sprintf("  %s.%s", t.Name(), name))
		lines = appendFields(lines, reflect.TypeOf(inner), seen)
	}
	m, ok := reflect.New(t).Interface().(proto.Message)
	if !ok {
		for f := range t.Fields() {
			if f.IsExported() {
				add(f.Name, reflect.Zero(f.Type).Interface())
			}
		}
		return lines
	}
	fields := m.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		value := m.ProtoReflect().NewField(fields.Get(i)).Interface()
		if list, ok := value.(protoreflect.List); ok {
			value = list.NewElement().Interface()
		}
		if inner, ok := value.(protoreflect.Message); ok {
			value = inner.Interface()
		}
		add(fields.Get(i).Name(), value)
	}
	return lines
}

func TestEveryRowHasAnAuthorizationRule(t *testing.T) {
	for _, o := range Operations() {
		anonymous := auth.Empty().Checker(auth.Identity{}, nil)
		if err := o.row.authorize(anonymous, o.request); err != nil { // panics without a rule
			t.Errorf("%T with authentication disabled: %v", o.request, err)
		}
	}
}

func TestPutDoesNotAllocate(t *testing.T) {
	w := auth.Empty().Begin()
	for _, req := range []proto.Message{
		&pb.AuthUserAddRequest{Name: auth.Root},
		&pb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root}, &pb.AuthEnableRequest{},
	} {
		if _, _, err := w.Do(Of(req), 1); err != nil {
			t.Fatal(err)
		}
	}
	accounts, req, reader := w.State(), put("key", "value"), NewReader()
	caller := auth.Identity{User: auth.Root, Revision: accounts.Revision()}
	data, err := EncodeAs(req, nil, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	allocations := testing.AllocsPerRun(100, func() {
		c, err := reader.Read(data)
		if err != nil || Check(req) != nil || Cost(req) == 0 {
			t.Fatal("the put is rejected, or has no cost:", err)
		}
		for _, o := range [...]Operation{OperationOf(req), c.Operation} {
			_, changesKeys := o.Cause()
			if name, _ := o.Audit(); name != "Put" || !changesKeys || !o.IsQuick() ||
				o.Level() != 0 || o.Authorize(accounts, caller, nil) != nil {
				t.Fatal("the put has the wrong row")
			}
		}
	})
	if allocations != 0 {
		t.Errorf("the checks of a put allocate %v times", allocations)
	}
}
