package command

import (
	"fmt"
	"reflect"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/kv/auth"
)

// Operation is a request together with its row of the table. It is small, and creating one for a
// client's request does not allocate.
//
// A command can hold several requests, as when autopilot records a compaction. Request then returns
// the one that is executed, and the checks cover all of them.
type Operation struct {
	row     *row
	request any        // a pointer to the row's request type
	next    *Operation // the command's next request, or nil
}

// unknownRow describes a request that has no row. It is always denied (invariant R27).
var unknownRow = define(definition[struct{}]{
	authorize: func(auth.Checker, *struct{}) error { return auth.ErrPermissionDenied },
})

var rowsByType = func() map[reflect.Type]*row {
	rows := make(map[reflect.Type]*row)
	for _, r := range table {
		rows[r.requestType] = r
	}
	return rows
}()

// OperationOf returns the operation of a client's request or of an InternalRaftRequest. It ignores
// a malformed extension, which Reader.Read rejects.
func OperationOf(req proto.Message) Operation {
	if cmd, ok := req.(*pb.InternalRaftRequest); ok {
		ext, _ := ExtensionOf(cmd)
		return find(cmd, &ext)
	}
	if r := rowsByType[reflect.TypeOf(req)]; r != nil {
		return Operation{row: r, request: req}
	}
	return Operation{row: unknownRow}
}

// Operations returns every operation of the table with an empty request, so that a test can check
// that a package handles all of them.
func Operations() (all []Operation) {
	for _, r := range table {
		all = append(all, Operation{row: r, request: reflect.New(r.requestType.Elem()).Interface()})
	}
	return all
}

// find returns the requests of a command in the order of the table.
func find(req *pb.InternalRaftRequest, ext *Extension) Operation {
	o := Operation{row: unknownRow}
	for i := len(table) - 1; i >= 0; i-- {
		request := table[i].get(req, ext)
		if request == nil {
			continue
		}
		if o.request != nil {
			o.next = new(o)
		}
		o.row, o.request = table[i], request
	}
	return o
}

// Request returns the request to execute, such as a *pb.PutRequest or a *QuotaChange, or nil if the
// operation is unknown.
func (o Operation) Request() any { return o.request }

// Level returns the feature level that the operation requires.
func (o Operation) Level() (level uint64) {
	for p := &o; p != nil; p = p.next {
		level = max(level, p.row.level)
	}
	return level
}

func (o Operation) validate(replayed bool) error {
	for p := &o; p != nil; p = p.next {
		if err := p.row.validate(p.request, replayed); err != nil {
			return err
		}
	}
	return nil
}

// Authorize returns an error unless the caller may execute every part of the operation. leases may
// be nil if there are no leases. If authentication is disabled, every operation is allowed.
func (o Operation) Authorize(accounts *auth.State, caller auth.Identity, leases auth.Leases) error {
	if !accounts.Enabled() {
		return nil
	}
	for p := &o; p != nil; p = p.next {
		if err := p.row.authorize(accounts.Checker(caller, leases), p.request); err != nil {
			return err
		}
	}
	return nil
}

// EachKeys calls visit for each key, key range or lease that the operation may access, including
// both branches of a transaction.
func (o Operation) EachKeys(visit func(Keys)) {
	for p := &o; p != nil; p = p.next {
		p.row.keys(p.request, visit)
	}
}

// UsesData reports whether the operation accesses keys or leases, which a CORRUPT alarm forbids.
func (o Operation) UsesData() bool {
	return o.row.usesData || o.next != nil && o.next.UsesData()
}

// Cause returns the cause to record for the operation's changes. changesKeys is false if it cannot
// change any key, and therefore needs no attribution.
func (o Operation) Cause() (cause attribution.Cause, changesKeys bool) {
	if o.row.cause == nil {
		return attribution.Request, false
	}
	return *o.row.cause, true
}

// Cost returns the number of bytes by which a valid operation may grow the database, or 0 if it
// needs no space.
func (o Operation) Cost() int64 { return o.row.cost(o.request) }

// IsQuick reports whether the operation accesses only a few records, regardless of the data.
func (o Operation) IsQuick() bool { return o.row.quick(o.request) }

// Audit returns the operation's name in the audit log, and its arguments as pairs of a name and a
// value.
func (o Operation) Audit() (name string, arguments []any) { return o.row.audit(o.request) }

// describe returns the description of the last request. In a command of autopilot, that is the
// compaction or the alarm.
func (o Operation) describe() string {
	if o.next != nil {
		return o.next.describe()
	}
	return o.row.describe(o.request)
}

// row is a definition without its type parameter, and with defaults for the omitted columns.
type row struct {
	requestType reflect.Type
	field       protowire.Number
	verbatim    bool
	codec       *codec // nil for a field of etcd's
	level       uint64
	usesData    bool
	cause       *attribution.Cause

	get       func(*pb.InternalRaftRequest, *Extension) any // returns nil if the field is not set
	set       func(*pb.InternalRaftRequest, any)
	validate  func(request any, replayed bool) error
	authorize func(auth.Checker, any) error
	keys      func(any, func(Keys))
	cost      func(any) int64
	quick     func(any) bool
	audit     func(any) (string, []any)
	describe  func(any) string
}

// define converts a definition to a row.
func define[R any](d definition[R]) *row {
	typed := func(request any) *R { r, _ := request.(*R); return r }
	return &row{
		requestType: reflect.TypeFor[*R](), field: d.field, verbatim: d.verbatim,
		codec: d.codec(), level: d.level, usesData: d.usesData, cause: d.cause,
		get:       d.get,
		set:       func(req *pb.InternalRaftRequest, r any) { *d.etcd(req) = typed(r) },
		authorize: func(c auth.Checker, r any) error { return d.authorize(c, typed(r)) },
		quick:     func(r any) bool { return d.quick != nil && d.quick(typed(r)) },
		validate: func(r any, replayed bool) error {
			switch {
			case replayed && d.validateReplayed != nil:
				return d.validateReplayed(typed(r))
			case d.validate != nil:
				return d.validate(typed(r))
			}
			return nil
		},
		keys: func(r any, visit func(Keys)) {
			if d.keys != nil {
				d.keys(typed(r), visit)
			}
		},
		cost: func(r any) int64 {
			if d.cost == nil {
				return 0
			}
			return d.cost(typed(r))
		},
		audit: func(r any) (string, []any) {
			if d.audit == nil {
				return "Command", nil
			}
			return d.audit(typed(r))
		},
		describe: func(r any) string {
			if d.describe == nil {
				return fieldName(d.field)
			}
			return d.describe(typed(r))
		},
	}
}

func (d *definition[R]) get(req *pb.InternalRaftRequest, ext *Extension) any {
	var r *R
	if d.etcd != nil {
		r = *d.etcd(req)
	} else {
		r = d.extension(ext)
	}
	if r == nil {
		return nil
	}
	return r
}

func (d *definition[R]) codec() *codec {
	if d.extension == nil {
		return nil
	}
	return &codec{
		field: d.field, kind: protowire.BytesType, decode: d.decode,
		encode: func(ext *Extension) []byte {
			if r := d.extension(ext); r != nil && d.encode != nil {
				return append([]byte{}, d.encode(r)...) // an empty request is present too
			}
			return nil
		},
	}
}

// fieldName returns the name of a command's field, with spaces between the words.
func fieldName(number protowire.Number) string {
	fields := new(pb.InternalRaftRequest).ProtoReflect().Descriptor().Fields()
	if f := fields.ByNumber(number); f != nil {
		return strings.ReplaceAll(string(f.Name()), "_", " ")
	}
	return fmt.Sprintf("request in field %d", number)
}
