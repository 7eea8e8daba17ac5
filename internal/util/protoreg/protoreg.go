package protoreg

import (
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// Files and Types are the registries of the code that "protogen ... apart" generates.
var (
	Files = new(FileRegistry)
	Types = new(protoregistry.Types)
)

// FileRegistry is a private registry whose lookups fall back to the global one.
type FileRegistry struct{ protoregistry.Files }

// FindFileByPath implements protodesc.Resolver.
func (r *FileRegistry) FindFileByPath(path string) (protoreflect.FileDescriptor, error) {
	if f, err := r.Files.FindFileByPath(path); err == nil {
		return f, nil
	}
	return protoregistry.GlobalFiles.FindFileByPath(path)
}

// FindDescriptorByName implements protodesc.Resolver.
func (r *FileRegistry) FindDescriptorByName(
	name protoreflect.FullName,
) (protoreflect.Descriptor, error) {
	if d, err := r.Files.FindDescriptorByName(name); err == nil {
		return d, nil
	}
	return protoregistry.GlobalFiles.FindDescriptorByName(name)
}
