package setting

import (
	"cmp"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// A Field is optional, and holds either milliseconds or a word. Its zero value means Reset.

func (s *Setting) field(request proto.Message) protoreflect.FieldDescriptor {
	return request.ProtoReflect().Descriptor().Fields().ByName(protoreflect.Name(s.Field))
}

// SetField puts a value into the setting's Field. It leaves the range of a time to the daemon, whose release may allow more.
func (s *Setting) SetField(request proto.Message, value string) error {
	field := s.field(request)
	if field.Kind() == protoreflect.StringKind {
		word, err := s.Parse(value)
		if err == nil {
			request.ProtoReflect().Set(field, protoreflect.ValueOfString(word))
		}
		return err
	}
	ms, zero := Milliseconds(value), cmp.Or(s.Type.zero, Reset)
	if ms == 0 && value != zero && value != Reset {
		return errors.New("use a positive time in whole milliseconds, such as 500ms, or " + zero)
	}
	request.ProtoReflect().Set(field, protoreflect.ValueOfUint32(ms))
	return nil
}

// FromField returns the value in the setting's Field, for Parse, or "" if the request does not give it there.
func (s *Setting) FromField(request proto.Message) string {
	field := s.field(request)
	if field == nil || !request.ProtoReflect().Has(field) {
		return ""
	}
	switch value := request.ProtoReflect().Get(field); {
	case value.Equal(field.Default()):
		return Reset
	case field.Kind() == protoreflect.StringKind:
		return value.String()
	default:
		return fmt.Sprintf("%dms", value.Uint())
	}
}
