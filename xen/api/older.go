package api

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// optionalFields are newer than release efa71654, whose daemon does what was asked without them.
// No field belongs here that restricts an operation or changes its effect.
var optionalFields = []protoreflect.FullName{"holdfast.v1.NewVM.connected"}

// refusedField matches the error with which every release refuses a request that it cannot decode, before doing anything.
// Package protojson varies the space after its prefix on purpose.
var refusedField = regexp.MustCompile(`proto:.\(line \d+:\d+\): unknown field "(\w+)"$`)

// unknownField returns the JSON name of the field for which a daemon has refused a request, or "".
func unknownField(err error) string {
	var refusal *connect.Error
	if !errors.As(err, &refusal) || refusal.Code() != connect.CodeInvalidArgument {
		return ""
	}
	if found := refusedField.FindStringSubmatch(refusal.Message()); found != nil {
		return found[1]
	}
	return ""
}

// unsupportedField turns the refusal of an unknown field into the error for an unknown procedure, and returns other errors unchanged.
func unsupportedField(err error) error {
	if field := unknownField(err); field != "" {
		return connect.NewWireError(connect.CodeUnimplemented, fmt.Errorf("the daemon is older than this program, and does not know the field %s", field))
	}
	return err
}

// forOlderDaemons repeats a call without the optional fields that the daemon does not know.
func forOlderDaemons(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, request connect.AnyRequest) (connect.AnyResponse, error) {
		response, err := next(ctx, request)
		// Connect sends only the request that it was given, so the caller's message is changed, and restored afterwards.
		for message := request.Any().(proto.Message).ProtoReflect(); err != nil; response, err = next(ctx, request) {
			owner, field := findOptional(message, unknownField(err))
			if field == nil {
				break
			}
			defer owner.Set(field, owner.Get(field))
			owner.Clear(field)
		}
		return response, unsupportedField(err)
	}
}

// findOptional returns the optional field with a JSON name that is set in a message or in one below it; nil if there is none.
func findOptional(m protoreflect.Message, name string) (owner protoreflect.Message, found protoreflect.FieldDescriptor) {
	m.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		switch {
		case field.JSONName() == name && slices.Contains(optionalFields, field.FullName()):
			owner, found = m, field
		case field.Message() != nil && field.Cardinality() != protoreflect.Repeated:
			owner, found = findOptional(value.Message(), name)
		}
		return found == nil
	})
	return owner, found
}
