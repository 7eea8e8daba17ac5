package explore

import (
	"reflect"
	"unsafe"
)

// checkpoint holds a copy of every object that was reachable from a process. Restoring it writes
// the copies back to the same objects, so pointers and closures between them stay valid. A copy of
// the process could not have that property, because Raft stores closures.
//
// A restore is much faster than a replay of the steps that led to the state. The automaton checks
// its result against the state's fingerprint.
type checkpoint []savedObject

// savedObject is a variable, the elements of a slice, or a map.
type savedObject struct{ live, saved reflect.Value }

func newCheckpoint(p process) checkpoint {
	var c checkpoint
	c.follow(reflect.ValueOf(p))
	return c
}

// follow saves the objects to which v refers. An object that is reached twice is saved twice. There
// are no cycles.
func (c *checkpoint) follow(v reflect.Value) {
	switch v.Kind() {
	case reflect.Interface:
		c.follow(v.Elem())
	case reflect.Array:
		c.followElements(v)
	case reflect.Struct:
		for _, i := range fieldsOf(v.Type()) {
			c.follow(v.Field(i))
		}
	case reflect.Pointer:
		// Entries and the scalar fields of protobuf messages are never modified in place.
		if v.IsNil() || v.Type() == entryPointer || v.Elem().Kind() != reflect.Struct {
			return
		}
		// NewAt and SliceAt give write access to the values of unexported fields.
		live := reflect.NewAt(v.Type().Elem(), v.UnsafePointer()).Elem()
		saved := reflect.New(live.Type()).Elem()
		saved.Set(live)
		*c = append(*c, savedObject{live, saved})
		c.follow(live)
	case reflect.Slice:
		if v.Len() == 0 {
			return
		}
		live := reflect.SliceAt(v.Type().Elem(), v.UnsafePointer(), v.Len())
		saved := reflect.MakeSlice(live.Type(), live.Len(), live.Len())
		reflect.Copy(saved, live)
		*c = append(*c, savedObject{live, saved})
		c.followElements(live)
	case reflect.Map:
		if v.IsNil() {
			return
		}
		address := v.UnsafePointer()
		live := reflect.NewAt(v.Type(), unsafe.Pointer(&address)).Elem()
		saved := reflect.MakeMap(live.Type())
		for pair := live.MapRange(); pair.Next(); {
			saved.SetMapIndex(pair.Key(), pair.Value())
			c.follow(pair.Value())
		}
		*c = append(*c, savedObject{live, saved})
	}
}

func (c *checkpoint) followElements(v reflect.Value) {
	if v.Type().Elem().Kind() <= reflect.Complex128 { // booleans and numbers refer to nothing
		return
	}
	for i := range v.Len() {
		c.follow(v.Index(i))
	}
}

func (c checkpoint) restore() {
	for _, o := range c {
		switch o.live.Kind() {
		case reflect.Slice:
			reflect.Copy(o.live, o.saved)
		case reflect.Map:
			o.live.Clear()
			for pair := o.saved.MapRange(); pair.Next(); {
				o.live.SetMapIndex(pair.Key(), pair.Value())
			}
		default:
			o.live.Set(o.saved)
		}
	}
}
