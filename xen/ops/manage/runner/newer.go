package runner

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/pool/cluster"
)

// A member drops the fields of a forwarded command that it does not know, and would then do something else than was asked. So a
// request with a new command or field is refused while a member does not know it.

// newFields are the commands and fields, such as "holdfast.v1.DoRequest.migrate", that the previous release lacks and must not ignore
// when it is sent them. Empty the list after each release.
var newFields = fieldNames{"holdfast.v1.DoRequest.add_backup_key"}

// methodUnknownFields returns those of some fields that the member's schema lacks.
const methodUnknownFields = "manage.unknown-fields"

type fieldNames []protoreflect.FullName

func answerUnknownFields(_ context.Context, _ model.NodeID, asked *fieldNames) (*fieldNames, error) {
	unknown := slices.DeleteFunc(*asked, func(name protoreflect.FullName) bool {
		_, err := protoregistry.GlobalFiles.FindDescriptorByName(name)
		return err == nil
	})
	return &unknown, nil
}

// setIn returns those that are set in a message, at any depth.
func (names fieldNames) setIn(message protoreflect.Message) (used fieldNames) {
	for field, value := range message.Range {
		if slices.Contains(names, field.FullName()) {
			used = append(used, field.FullName())
		}
		switch {
		case field.IsMap():
			if field.MapValue().Message() != nil {
				for _, element := range value.Map().Range {
					used = append(used, names.setIn(element.Message())...)
				}
			}
		case field.Message() == nil:
		case field.IsList():
			for i := range value.List().Len() {
				used = append(used, names.setIn(value.List().Get(i).Message())...)
			}
		default:
			used = append(used, names.setIn(value.Message())...)
		}
	}
	return used
}

// refuseTooNew returns the refusal of a request that another member would not understand, or nil. It must not be called in the loop.
func (m *Runner) refuseTooNew(ctx context.Context, r Request) error {
	used := newFields.setIn(r.ProtoReflect())
	if len(used) == 0 {
		return nil
	}
	others, _ := InLoop(m.node, func() map[model.NodeID]string { // if the daemon ends, the next step says so
		if m.operationOf(r) != nil || m.WasForwarded(r) { // it is sent again, and has passed this check
			return nil
		}
		names := map[model.NodeID]string{}
		for id := range m.node.Pool().Members().All().All() {
			if id != m.node.Self() && m.Heard().Has(id) {
				names[id] = m.node.MemberName(id)
			}
		}
		return names
	})
	return refuseUnknownFields(used, others, func(id model.NodeID) (*fieldNames, error) {
		return cluster.Ask[fieldNames, fieldNames](ctx, m.cfg.Cluster, id, methodUnknownFields, &used, 0)
	})
}

// refuseUnknownFields asks some members at once which of the used fields they lack. Silence says nothing about a member's release.
func refuseUnknownFields(used fieldNames, members map[model.NodeID]string, ask func(model.NodeID) (*fieldNames, error)) error {
	var mu sync.Mutex
	var older, fields []string
	var asking sync.WaitGroup
	for id, name := range members {
		asking.Go(func() {
			unknown, err := ask(id)
			if errors.Is(err, cluster.ErrUnsupported) {
				unknown, err = &used, nil
			}
			if err != nil || len(*unknown) == 0 {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			older = append(older, name)
			for _, field := range *unknown {
				fields = append(fields, string(field.Name()))
			}
		})
	}
	asking.Wait()
	if len(older) == 0 {
		return nil
	}
	slices.Sort(older)
	slices.Sort(fields)
	text := fmt.Sprintf("The release on %s does not know %s. Upgrade all members first.", events.List(older), events.List(slices.Compact(fields)))
	return Refuse(model.CodeInvalid, text, "holdfast status")
}
