// Command generate writes the Go code of the operators' API anew: "make api" runs it. It compiles the schema and has the official
// plugins, of the versions in go.mod, write the code, as protoc would; so nobody has to install protoc.
// It also writes TypeScript declarations for the console.
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/pluginpb"
)

const (
	folder  = "xen/api"
	schemas = "holdfast/v1/*.proto"
)

var plugins = []string{"google.golang.org/protobuf/cmd/protoc-gen-go", "connectrpc.com/connect/cmd/protoc-gen-connect-go"}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "generate:", err)
		os.Exit(1)
	}
}

func run() error {
	compiler := protocompile.Compiler{
		Resolver:       protocompile.WithStandardImports(&protocompile.SourceResolver{ImportPaths: []string{folder}}),
		SourceInfoMode: protocompile.SourceInfoStandard, // comments go into the code
	}
	names, err := fs.Glob(os.DirFS(folder), schemas)
	if err != nil {
		return err
	}
	files, err := compiler.Compile(context.Background(), names...)
	if err != nil {
		return err
	}
	var descriptors []*descriptorpb.FileDescriptorProto
	var schema []protoreflect.FileDescriptor
	for _, file := range files {
		descriptors, schema = withImports(descriptors, file), append(schema, file)
	}
	if err := os.WriteFile(filepath.Join(folder, declarationsFile), []byte(declarations(schema)), 0o644); err != nil {
		return err
	}
	request, err := proto.Marshal(&pluginpb.CodeGeneratorRequest{
		FileToGenerate: names, Parameter: proto.String("paths=source_relative"), ProtoFile: descriptors,
	})
	if err != nil {
		return err
	}
	for _, plugin := range plugins {
		if err := generate(plugin, request); err != nil {
			return fmt.Errorf("%s: %w", plugin, err)
		}
	}
	return nil
}

// withImports appends a file behind those that it imports, as plugins want them.
func withImports(list []*descriptorpb.FileDescriptorProto, file protoreflect.FileDescriptor) []*descriptorpb.FileDescriptorProto {
	for _, known := range list {
		if known.GetName() == file.Path() {
			return list
		}
	}
	for i := range file.Imports().Len() {
		list = withImports(list, file.Imports().Get(i).FileDescriptor)
	}
	return append(list, protodesc.ToFileDescriptorProto(file))
}

// generate has one plugin write its files.
func generate(plugin string, request []byte) error {
	cmd := exec.Command("go", "run", plugin)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(request), os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return err
	}
	var response pluginpb.CodeGeneratorResponse
	if err := proto.Unmarshal(out, &response); err != nil {
		return err
	}
	if response.Error != nil {
		return errors.New(response.GetError())
	}
	for _, file := range response.File {
		path := filepath.Join(folder, file.GetName())
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(file.GetContent()), 0o644)); err != nil {
			return err
		}
	}
	return nil
}
