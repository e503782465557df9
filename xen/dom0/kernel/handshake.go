package kernel

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
)

// The numbers of the NBD handshake that a client needs: doc/proto.md of github.com/NetworkBlockDevice/nbd.
const (
	// optionGo is the client's flags and NBD_OPT_GO for the default export, with a request for NBD_INFO_BLOCK_SIZE.
	optionGo = "\x00\x00\x00\x03" + "IHAVEOPT\x00\x00\x00\x07\x00\x00\x00\x08" + "\x00\x00\x00\x00\x00\x01\x00\x03"

	replyAck      = 1
	replyInfo     = 3
	infoExport    = 0
	infoBlockSize = 3
	longestReply  = 4096

	flagTrim = 1 << 5
)

// export is what the server says about its disk.
type export struct {
	flags      uint16
	sectorSize uint32
}

// dial connects to a served disk and does the handshake, which the kernel leaves to user space.
func dial(socket string) (*net.UnixConn, export, error) {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: socket, Net: "unix"})
	if err != nil {
		return nil, export{}, err
	}
	e, err := handshake(conn)
	if err != nil {
		return nil, e, errors.Join(fmt.Errorf("the disk at %s: %w", socket, err), conn.Close())
	}
	return conn, e, nil
}

func handshake(conn io.ReadWriter) (export, error) {
	e, be := export{sectorSize: sector}, binary.BigEndian
	var greeting [18]byte
	if _, err := io.ReadFull(conn, greeting[:]); err != nil {
		return e, err
	}
	if _, err := io.WriteString(conn, optionGo); err != nil {
		return e, err
	}
	for {
		var head [20]byte
		if _, err := io.ReadFull(conn, head[:]); err != nil {
			return e, err
		}
		kind, length := be.Uint32(head[12:]), be.Uint32(head[16:])
		if kind != replyAck && kind != replyInfo || length > longestReply {
			return e, fmt.Errorf("the server refuses with reply %#x", kind)
		}
		info := make([]byte, length)
		if _, err := io.ReadFull(conn, info); err != nil || kind == replyAck {
			return e, err
		}
		switch {
		case length == 12 && be.Uint16(info) == infoExport:
			e.flags = be.Uint16(info[10:])
		case length == 14 && be.Uint16(info) == infoBlockSize:
			e.sectorSize = be.Uint32(info[2:])
		}
	}
}
