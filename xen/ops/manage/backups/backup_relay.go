package backups

import (
	"context"
	"fmt"
	"io"
	"net"

	"google.golang.org/protobuf/encoding/protojson"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/backup"
	"holdfast/xen/pool/cluster"
)

// A member that does not have a VM passes its backup on from the host that does. That host authorizes it and records its event.
const streamBackup = "manage.backup"

func (m *Commands) hostOfBackup(r runner.Request) string { return m.hostOfImage(r.Argument("vm")) }

// hostOfImage returns the name of the host that has to take an image of a VM, or "" for this member.
func (m *Commands) hostOfImage(vm string) string {
	id := m.node.FindVM(vm)
	if id == 0 {
		return ""
	}
	c := m.node.Pool().VM(id)
	candidates := []model.NodeID{m.node.Self()}
	if !m.Heard().Has(c.Primary) {
		candidates = append(candidates, c.Homes.Other(c.Primary))
	}
	return m.node.MemberName(backup.Host(&c, candidates...))
}

// BackUpAnywhere writes a backup of a VM, whichever host has it.
func (m *Commands) BackUpAnywhere(ctx context.Context, r runner.Request, to io.Writer) (*v1.DoResponse, error) {
	var name string
	var host model.NodeID
	var heard bool
	if err := m.node.Do(func() {
		name = m.hostOfBackup(r)
		host = m.node.FindMember(name)
		heard = m.Heard().Has(host)
	}); err != nil {
		return nil, err
	}
	switch {
	case host == model.NoNode || host == m.node.Self():
		return m.backUp(ctx, r, to)
	case !heard:
		return nil, runner.AnswerError{Answer: runner.NoAnswerFrom(name, false)}
	}
	command, err := protojson.Marshal(r.DoRequest)
	if err != nil {
		return nil, err
	}
	argument := &runner.Forwarded{Principal: r.Principal.Name, Role: r.Principal.Role, Request: command}
	conn, err := cluster.OpenStream(ctx, m.cfg.Cluster, host, streamBackup, argument)
	if err != nil {
		return nil, runner.AnswerError{Answer: runner.NoAnswerFrom(name, false)}
	}
	answer := &v1.DoResponse{}
	text, err := m.cfg.Cluster.ReceiveData(ctx, host, conn, to)
	if err == nil {
		err = runner.Lenient.Unmarshal(text, answer)
	}
	if err != nil {
		return nil, runner.Refuse(model.CodeFailed, fmt.Sprintf("The backup of %s failed: its transfer from %s was interrupted.", r.GetBackup().GetVm(), name), "")
	}
	return answer, nil
}

// serveBackup is the other side of backUpAnywhere. After an error it has nobody to tell, and closes the connection.
func (m *Commands) serveBackup(ctx context.Context, _ model.NodeID, f *runner.Forwarded, conn net.Conn) {
	r := runner.Request{DoRequest: &v1.DoRequest{}, Principal: api.Principal{Name: f.Principal, Role: f.Role}}
	if runner.Lenient.Unmarshal(f.Request, r.DoRequest) != nil {
		return
	}
	cluster.SendData(conn, func(to io.Writer) ([]byte, error) {
		answer, err := m.Transfer(ctx, r, r.GetBackup() != nil, func(ctx context.Context) (*v1.DoResponse, error) { return m.backUp(ctx, r, to) })
		if err != nil {
			return nil, err
		}
		return protojson.Marshal(answer)
	})
}
