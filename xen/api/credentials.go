package api

import (
	"errors"
	"fmt"
	"net"
	"os/user"
	"slices"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Group is whose members are operators.
const Group = "holdfast"

// identify finds out who is at the other end of a Unix socket: the kernel tells, so there is no password.
func identify(conn net.Conn) (Principal, error) {
	local, ok := conn.(*net.UnixConn)
	if !ok {
		return Principal{}, errors.New("only local connections have credentials")
	}
	raw, err := local.SyscallConn()
	if err != nil {
		return Principal{}, err
	}
	var peer *unix.Ucred
	var groups []uint32
	var failure error
	err = raw.Control(func(fd uintptr) {
		if peer, failure = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); failure == nil {
			groups, failure = peerGroups(fd)
		}
	})
	if err := errors.Join(err, failure); err != nil {
		return Principal{}, fmt.Errorf("identify the caller: %w", err)
	}
	return principal(peer.Uid, append(groups, peer.Gid)), nil
}

// peerGroups returns the further groups of the process at the other end. The kernel knows them wherever they come from: /etc/group has none of a directory service.
func peerGroups(fd uintptr) ([]uint32, error) {
	groups := make([]uint32, 64)
	for {
		size := uint32(len(groups) * 4)
		_, _, err := unix.Syscall6(unix.SYS_GETSOCKOPT, fd, unix.SOL_SOCKET, unix.SO_PEERGROUPS, uintptr(unsafe.Pointer(&groups[0])), uintptr(unsafe.Pointer(&size)), 0)
		switch {
		case err == 0:
			return groups[:size/4], nil
		case err != unix.ERANGE || int(size) <= len(groups)*4:
			return nil, err
		}
		groups = make([]uint32, size/4)
	}
}

// principal returns what a user of this machine with these groups may do.
func principal(uid uint32, groups []uint32) Principal {
	id := strconv.FormatUint(uint64(uid), 10)
	g := Principal{Name: "user " + id}
	if uid == 0 {
		g.Name = "root" // also on a host without a list of users
	}
	if u, err := user.LookupId(id); err == nil {
		g.Name = u.Username
	}
	operators, err := user.LookupGroup(Group)
	switch {
	case uid == 0:
		g.Role = Admin
	case err == nil && slices.ContainsFunc(groups, func(g uint32) bool { return strconv.FormatUint(uint64(g), 10) == operators.Gid }):
		g.Role = Operator
	}
	return g
}
