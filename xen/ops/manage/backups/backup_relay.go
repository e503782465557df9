package backups

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/backup"
	"holdfast/xen/pool/cluster"
)

// A member that does not have a VM passes its backup on from the host that does. That host authorizes it and records its event.
//
//	host ──► length, data ──► member ──► caller      the host waits for one byte after each frame, so a caller may stall
//	host ──► 0, length, answer ──► member
const (
	streamBackup = "manage.backup"
	maxFrame     = 1 << 20
)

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
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	go m.cancelWhenLost(ctx, cancel, host)
	answer, err := receiveBackup(conn, to)
	if err != nil {
		return nil, runner.Refuse(model.CodeFailed, fmt.Sprintf("The backup of %s failed: its transfer from %s was interrupted.", r.GetBackup().GetVm(), name), "")
	}
	return answer, nil
}

// cancelWhenLost ends a transfer from a host that has failed. A connection on which this member only reads does not show that.
func (m *Commands) cancelWhenLost(ctx context.Context, cancel context.CancelFunc, host model.NodeID) {
	defer cancel()
	for heard := true; heard; heard, _ = runner.InLoop(m.node, func() bool { return m.Heard().Has(host) }) {
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return
		}
	}
}

func receiveBackup(conn net.Conn, to io.Writer) (*v1.DoResponse, error) {
	buffer := make([]byte, maxFrame)
	for {
		data, err := readFrame(conn, buffer)
		if err != nil {
			return nil, err
		}
		if len(data) == 0 {
			break
		}
		if _, err := to.Write(data); err != nil {
			return nil, err
		}
		if _, err := conn.Write([]byte{0}); err != nil {
			return nil, err
		}
	}
	text, err := readFrame(conn, buffer)
	if err != nil {
		return nil, err
	}
	answer := &v1.DoResponse{}
	return answer, runner.Lenient.Unmarshal(text, answer)
}

// serveBackup is the other side of backUpAnywhere. After an error it has nobody to tell, and closes the connection.
func (m *Commands) serveBackup(ctx context.Context, _ model.NodeID, f *runner.Forwarded, conn net.Conn) {
	r := runner.Request{DoRequest: &v1.DoRequest{}, Principal: api.Principal{Name: f.Principal, Role: f.Role}}
	if runner.Lenient.Unmarshal(f.Request, r.DoRequest) != nil {
		return
	}
	to := bufio.NewWriterSize(frameWriter{conn}, maxFrame)
	answer, err := m.Transfer(ctx, r, r.GetBackup() != nil, func(ctx context.Context) (*v1.DoResponse, error) { return m.backUp(ctx, r, to) })
	if err != nil || to.Flush() != nil {
		return
	}
	if text, err := protojson.Marshal(answer); err == nil && writeFrame(conn, nil) == nil {
		_ = writeFrame(conn, text)
	}
}

// frameWriter sends data, and waits until the other member has passed it on.
type frameWriter struct{ conn net.Conn }

func (w frameWriter) Write(b []byte) (n int, err error) {
	for frame := range slices.Chunk(b, maxFrame) {
		if err := writeFrame(w.conn, frame); err != nil {
			return n, err
		}
		if _, err := io.ReadFull(w.conn, make([]byte, 1)); err != nil {
			return n, err
		}
		n += len(frame)
	}
	return n, nil
}

func writeFrame(to io.Writer, data []byte) error {
	frame := net.Buffers{binary.BigEndian.AppendUint32(nil, uint32(len(data))), data}
	_, err := frame.WriteTo(to)
	return err
}

func readFrame(from io.Reader, buffer []byte) ([]byte, error) {
	var length uint32
	if err := binary.Read(from, binary.BigEndian, &length); err != nil {
		return nil, err
	}
	if int(length) > len(buffer) {
		return nil, fmt.Errorf("a frame has %d bytes", length)
	}
	_, err := io.ReadFull(from, buffer[:length])
	return buffer[:length], err
}
