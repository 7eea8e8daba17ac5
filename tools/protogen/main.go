// Command protogen generates Go code next to a .proto file. It resolves imports from the etcd API
// descriptors linked into it, so neither protoc nor copies of third-party .proto files are needed.
//
//	cd tools && go run ./protogen ../internal/api/etcd/v3lockpb v3lock.proto apart
//
// With "apart" as a third argument, the messages are registered in package protoreg instead of the
// global registries.
package main

import (
	"bytes"
	"context"
	"fmt"
	"go/format"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"

	"github.com/bufbuild/protocompile"
	_ "go.etcd.io/etcd/api/v3/etcdserverpb" // its descriptors
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/pluginpb"
)

func main() {
	isApart := len(os.Args) == 4 && os.Args[3] == "apart"
	if len(os.Args) != 3 && !isApart {
		fmt.Fprintln(os.Stderr, "usage: protogen DIRECTORY FILE [apart]")
		os.Exit(2)
	}
	err := run(os.Args[1], os.Args[2])
	if err == nil && isApart {
		err = setApart(filepath.Join(os.Args[1], os.Args[2]))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "protogen:", err)
		os.Exit(1)
	}
}

// setApart patches the generated code to register with package protoreg.
func setApart(protoFile string) error {
	name := strings.TrimSuffix(protoFile, ".proto") + ".pb.go"
	text, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	const end = "\t\t},\n\t\tGoTypes:  "
	next := strings.Replace(string(text), end,
		"\t\t\tFileRegistry: protoreg.Files,\n},\nTypeRegistry: protoreg.Types,\nGoTypes: ", 1)
	if next == string(text) {
		return fmt.Errorf("%s: cannot find where to insert the private registries; the generated "+
			"code has changed", name)
	}
	next = strings.Replace(next, "import (\n",
		"import (\n\"github.com/kvorum/kvorum/internal/util/protoreg\"\n", 1)
	formatted, err := format.Source([]byte(next))
	if err != nil {
		return err
	}
	return os.WriteFile(name, formatted, 0o644)
}

func run(dir, file string) error {
	compiler := protocompile.Compiler{
		SourceInfoMode: protocompile.SourceInfoStandard,
		Resolver: protocompile.CompositeResolver{
			&protocompile.SourceResolver{ImportPaths: []string{dir}},
			protocompile.ResolverFunc(linked),
		},
	}
	files, err := compiler.Compile(context.Background(), file)
	if err != nil {
		return err
	}
	req := &pluginpb.CodeGeneratorRequest{
		FileToGenerate: []string{file}, Parameter: proto.String("paths=source_relative"),
	}
	seen := make(map[string]bool)
	var add func(protoreflect.FileDescriptor) error
	add = func(f protoreflect.FileDescriptor) error { // imports come before their importer
		if seen[f.Path()] {
			return nil
		}
		seen[f.Path()] = true
		p := protodesc.ToFileDescriptorProto(f)
		for i := range f.Imports().Len() {
			imported := f.Imports().Get(i).FileDescriptor
			// etcd registers its files without the directory prefix that its imports use.
			if imported.IsPlaceholder() {
				var err error
				name := path.Base(imported.Path())
				if imported, err = protoregistry.GlobalFiles.FindFileByPath(name); err != nil {
					return err
				}
			}
			p.Dependency[i] = imported.Path()
			if err := add(imported); err != nil {
				return err
			}
		}
		req.ProtoFile = append(req.ProtoFile, p)
		return nil
	}
	if err := add(files[0]); err != nil {
		return err
	}
	for _, f := range req.ProtoFile {
		if f.GetName() == file { // include the comments
			f.SourceCodeInfo = sourceInfo(files[0])
		}
	}
	for _, plugin := range []string{
		"protoc-gen-go", "protoc-gen-go-grpc", "protoc-gen-grpc-gateway",
	} {
		if err := generate(dir, plugin, req); err != nil {
			return fmt.Errorf("%s: %w", plugin, err)
		}
	}
	return nil
}

func linked(name string) (protocompile.SearchResult, error) {
	f, err := protoregistry.GlobalFiles.FindFileByPath(name)
	if err != nil {
		return protocompile.SearchResult{}, err
	}
	return protocompile.SearchResult{Desc: f}, nil
}

func sourceInfo(f protoreflect.FileDescriptor) *descriptorpb.SourceCodeInfo {
	info := &descriptorpb.SourceCodeInfo{}
	for i := range f.SourceLocations().Len() {
		l := f.SourceLocations().Get(i)
		location := &descriptorpb.SourceCodeInfo_Location{
			Path: l.Path,
			Span: []int32{
				int32(l.StartLine), int32(l.StartColumn), int32(l.EndLine), int32(l.EndColumn),
			},
			LeadingDetachedComments: l.LeadingDetachedComments,
		}
		if l.LeadingComments != "" {
			location.LeadingComments = &l.LeadingComments
		}
		if l.TrailingComments != "" {
			location.TrailingComments = &l.TrailingComments
		}
		info.Location = append(info.Location, location)
	}
	return info
}

func generate(dir, plugin string, req *pluginpb.CodeGeneratorRequest) error {
	in, err := proto.Marshal(req)
	if err != nil {
		return err
	}
	var out bytes.Buffer
	cmd := exec.Command("go", "tool", plugin)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(in), &out, os.Stderr
	if err := cmd.Run(); err != nil {
		return err
	}
	resp := &pluginpb.CodeGeneratorResponse{}
	if err := proto.Unmarshal(out.Bytes(), resp); err != nil {
		return err
	}
	if resp.Error != nil {
		return fmt.Errorf("%s", resp.GetError())
	}
	for _, f := range resp.File {
		if err := os.WriteFile(filepath.Join(dir,
			f.GetName()), []byte(f.GetContent()), 0o644); err != nil {
			return err
		}
	}
	return nil
}
