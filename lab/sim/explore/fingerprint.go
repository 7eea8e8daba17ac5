package explore

import (
	"fmt"
	"hash/maphash"
	"log/slog"
	"math/bits"
	"reflect"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

var seed = maphash.MakeSeed()

// fingerprint returns a hash of everything that is reachable from v, including the unexported
// fields of the Core and of Raft. A field that is added to them is therefore covered, and two
// states count as equal only if the code cannot distinguish them.
func fingerprint(v any) uint64 { return hashValue(0, reflect.ValueOf(v)) }

// mix adds x to the hash h.
func mix(h, x uint64) uint64 {
	high, low := bits.Mul64(h^0xa0761d6478bd642f, x^0xe7037ed1a0b428db)
	high, low = bits.Mul64(low^0x8ebc6af09c88c6e3, high^0x589965cc75374cc3)
	return high ^ low
}

var (
	positionPointer = reflect.TypeFor[atomic.Pointer[group.Position]]()
	entryPointer    = reflect.TypeFor[*raftpb.Entry]()

	// stateless lists the types of the fields that hold no state of their own.
	stateless = map[reflect.Type]bool{
		reflect.TypeFor[*slog.Logger](): true,
		reflect.TypeFor[*setup]():       true,
		// These refer to objects that the member or the Core also holds directly.
		reflect.TypeFor[core.Log]():           true,
		reflect.TypeFor[raft.Storage]():       true,
		reflect.TypeFor[group.StateMachine](): true,
		reflect.TypeFor[core.Repairable]():    true,
	}

	fieldsByType = map[reflect.Type][]int{}
)

// fieldsOf returns the indexes of the fields of a struct that hold state.
func fieldsOf(t reflect.Type) []int {
	fields, known := fieldsByType[t]
	if known {
		return fields
	}
	_, generated := reflect.PointerTo(t).MethodByName("ProtoReflect")
	for i := range t.NumField() {
		f := t.Field(i)
		// A function is a constant, or follows from Raft's role. The unexported fields of a
		// protobuf message are caches.
		if stateless[f.Type] || f.Type.Kind() == reflect.Func || (generated && !f.IsExported()) {
			continue
		}
		fields = append(fields, i)
	}
	fieldsByType[t] = fields
	return fields
}

func hashValue(h uint64, v reflect.Value) uint64 {
	switch v.Kind() {
	case reflect.Bool:
		if v.Bool() {
			return mix(h, 1)
		}
		return mix(h, 0)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return mix(h, uint64(v.Int()))
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return mix(h, v.Uint())
	case reflect.String:
		return mix(h, maphash.String(seed, v.String()))
	case reflect.Pointer:
		if v.IsNil() {
			return mix(h, 0)
		}
		return hashValue(mix(h, 1), v.Elem())
	case reflect.Interface:
		if v.IsNil() {
			return mix(h, 0)
		}
		return hashValue(mix(h, maphash.String(seed, v.Elem().Type().String())), v.Elem())
	case reflect.Slice, reflect.Array:
		if v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8 {
			return mix(h, maphash.Bytes(seed, v.Bytes()))
		}
		h = mix(h, uint64(v.Len()))
		for i := range v.Len() {
			h = hashValue(h, v.Index(i))
		}
		return h
	case reflect.Map:
		var sum uint64 // independent of the order
		for pair := v.MapRange(); pair.Next(); {
			sum += hashValue(hashValue(0, pair.Key()), pair.Value())
		}
		return mix(h, sum)
	case reflect.Struct:
		if v.Type() == positionPointer {
			position := (*atomic.Pointer[group.Position])(v.Addr().UnsafePointer()).Load()
			return hashValue(h, reflect.ValueOf(position))
		}
		for _, i := range fieldsOf(v.Type()) {
			h = hashValue(h, v.Field(i))
		}
		return h
	}
	panic(fmt.Sprintf("cannot hash a %s", v.Type()))
}
