package api

import (
	"context"
	"errors"
	"unicode/utf8"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
)

var errNotUTF8 = errors.New("a name, path or text in the command is not valid UTF-8; rename or convert it")

// checkUTF8 returns an error for a request that cannot be encoded. The encoder's own error would look like a failure of the daemon.
// It repeats no value, which may be secret.
func checkUTF8(request proto.Message) error {
	return protorange.Range(request.ProtoReflect(), func(path protopath.Values) error {
		last := path.Index(-1)
		text, _ := last.Value.Interface().(string)
		badKey := last.Step.Kind() == protopath.MapIndexStep && !utf8.ValidString(last.Step.MapIndex().String())
		if badKey || !utf8.ValidString(text) {
			return connect.NewError(connect.CodeInvalidArgument, errNotUTF8)
		}
		return nil
	})
}

// onlyUTF8 applies checkUTF8 to each call of a client.
func onlyUTF8(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, request connect.AnyRequest) (connect.AnyResponse, error) {
		if err := checkUTF8(request.Any().(proto.Message)); err != nil {
			return nil, err
		}
		return next(ctx, request)
	}
}
