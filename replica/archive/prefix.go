package archive

import (
	"context"
	"strings"
)

// Below returns the part of s under the prefix name + "/", so that several groups can keep their
// archives in one location. name must not contain a slash.
func Below(s Store, name string) Store { return view{store: s, prefix: name + "/"} }

// view is a part of another store. It is this package's only wrapper of a Store, so only it has to
// preserve the optional interfaces: it implements Comparer, and encrypterOf looks through it.
type view struct {
	store  Store
	prefix string // precedes all names in store; "" or ends with a slash
	hidden string // if not "", List omits the names that start with it
}

var _ Comparer = view{}

// String implements Store.
func (v view) String() string {
	if v.prefix == "" {
		return v.store.String()
	}
	return strings.TrimSuffix(v.store.String(), "/") + "/" + strings.TrimSuffix(v.prefix, "/")
}

// Create implements Store.
func (v view) Create(ctx context.Context, name string, data []byte) error {
	return v.store.Create(ctx, v.prefix+name, data)
}

// Put implements Store.
func (v view) Put(ctx context.Context, name string, data []byte) error {
	return v.store.Put(ctx, v.prefix+name, data)
}

// Read implements Store.
func (v view) Read(ctx context.Context, name string) ([]byte, error) {
	return v.store.Read(ctx, v.prefix+name)
}

// Holds implements Comparer.
func (v view) Holds(ctx context.Context, name string, data []byte) (bool, error) {
	return holds(ctx, v.store, v.prefix+name, data)
}

// List implements Store.
func (v view) List(
	ctx context.Context, prefix, after string, visit func(Object) error,
) error {
	if after != "" {
		after = v.prefix + after
	}
	return v.store.List(ctx, v.prefix+prefix, after, func(o Object) error {
		o.Name = strings.TrimPrefix(o.Name, v.prefix)
		if v.hidden != "" && strings.HasPrefix(o.Name, v.hidden) {
			return nil
		}
		return visit(o)
	})
}

// Remove implements Store.
func (v view) Remove(ctx context.Context, name string) error {
	return v.store.Remove(ctx, v.prefix+name)
}
