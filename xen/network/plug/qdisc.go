package plug

import (
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Major numbers of the qdiscs' handles.
const (
	// singleMajor is that of a plug at the root. Releases that know no other layout ask for this handle, so the layout with two bands
	// must not use it: the kernel then replaces that layout with their plug, where it would otherwise refuse.
	singleMajor = 1
	prioMajor   = 0x10
	bandMajor   = 0x11 // and the next
)

// qdiscs is the kernel's side of a buffer: a sch_prio with a sch_plug in each of two bands, or a single sch_plug.
//
// A clsact beside them has the filters. It must be there before the plugs are: adding or deleting it resets the device's other qdiscs
// (qdisc_graft in net/sched/sch_api.c). A sch_plug then loses its packets but not its counts, and releases as many later ones too early.
type qdiscs struct {
	device netlink.Link
	socket *os.File // for netlink: each answer of the guest waits for two commands, and to make a socket takes longer than both
	single bool
	reply  [1024]byte
}

// find looks for the qdiscs that an earlier daemon left. If they are complete, it returns the band that takes the guest's packets.
func (q *qdiscs) find() (current int, complete bool, err error) {
	list, err := netlink.QdiscList(q.device)
	if err != nil {
		return 0, false, err
	}
	plugs, hasClsact := 0, false
	for _, qdisc := range list {
		major, _ := netlink.MajorMinor(qdisc.Attrs().Handle)
		switch prio, isPrio := qdisc.(*netlink.Prio); {
		case isPrio && major == prioMajor:
			current = int(prio.PriorityMap[0])
		case qdisc.Type() == "clsact":
			hasClsact = true
		case qdisc.Type() != "plug":
		case major == singleMajor:
			q.single = true
		case major == bandMajor || major == bandMajor+1:
			plugs++
		}
	}
	return current, hasClsact && (q.single || plugs == 2), nil
}

// build replaces the device's qdiscs with new ones that hold, and steers to band 0. The device is left down, and so drops all that
// is led to it: the bands of a new sch_prio would let it pass.
func (q *qdiscs) build() error {
	if err := netlink.LinkSetDown(q.device); err != nil {
		return err
	}
	if err := netlink.QdiscAdd(ingress(q.device)); err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("add a qdisc for filters (module sch_ingress): %w", err)
	}
	// ENOENT: the device has only its default qdisc.
	if _, err := q.request(unix.RTM_DELQDISC, 0, 0, netlink.HANDLE_ROOT); err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("remove the old plug: %w", err)
	}
	const create = unix.NLM_F_CREATE | unix.NLM_F_REPLACE
	if !q.single {
		if err := q.setPrio(create, 0); errors.Is(err, unix.ENOENT) {
			q.single = true // the kernel has no sch_prio
		} else if err != nil {
			return fmt.Errorf("add the bands (module sch_prio): %w", err)
		}
	}
	err := q.setPlug(create, 0, actionLimit, room)
	if err == nil && !q.single {
		err = q.setPlug(create, 1, actionLimit, 0)
	}
	if err != nil {
		return fmt.Errorf("add the plug (module sch_plug): %w", err)
	}
	return nil
}

func (q *qdiscs) bands() int {
	if q.single {
		return 1
	}
	return 2
}

// address returns the handle and the parent of a band's plug.
func (q *qdiscs) address(band int) (handle, parent uint32) {
	if q.single {
		return netlink.MakeHandle(singleMajor, 0), netlink.HANDLE_ROOT
	}
	return netlink.MakeHandle(bandMajor+uint16(band), 0), netlink.MakeHandle(prioMajor, uint16(band)+1)
}

func (q *qdiscs) command(band int, action, limit uint32) error {
	return q.setPlug(0, band, action, limit)
}
func (q *qdiscs) steer(band int) error { return q.setPrio(0, band) }

func (q *qdiscs) setPlug(flags, band int, action, limit uint32) error {
	options := make([]byte, 8) // struct tc_plug_qopt
	nl.NativeEndian().PutUint32(options, action)
	nl.NativeEndian().PutUint32(options[4:], limit)
	handle, parent := q.address(band)
	return q.set(flags, handle, parent, "plug", options)
}

// setPrio maps all priorities to one band.
func (q *qdiscs) setPrio(flags, band int) error {
	options := nl.TcPrioMap{Bands: 2}
	for i := range options.Priomap {
		options.Priomap[i] = uint8(band)
	}
	return q.set(flags, netlink.MakeHandle(prioMajor, 0), netlink.HANDLE_ROOT, "prio", options.Serialize())
}

func (q *qdiscs) set(flags int, handle, parent uint32, kind string, options []byte) error {
	_, err := q.request(unix.RTM_NEWQDISC, flags, handle, parent,
		nl.NewRtAttr(nl.TCA_KIND, nl.ZeroTerminated(kind)), nl.NewRtAttr(nl.TCA_OPTIONS, options))
	return err
}

func (q *qdiscs) queued(band int) (int, error) {
	const qlenOffset = 28 // in struct tc_stats
	handle, parent := q.address(band)
	reply, err := q.request(unix.RTM_GETQDISC, unix.NLM_F_ECHO, handle, parent)
	if err != nil || len(reply) < nl.SizeofTcMsg {
		return 0, err
	}
	attributes, err := nl.ParseRouteAttr(reply[nl.SizeofTcMsg:])
	for _, a := range attributes {
		if a.Attr.Type == nl.TCA_STATS && len(a.Value) >= qlenOffset+4 {
			return int(nl.NativeEndian().Uint32(a.Value[qlenOffset:])), nil
		}
	}
	return 0, err
}

// request sends a message about a qdisc and waits for its acknowledgement. It returns the body of the reply before that, if any.
func (q *qdiscs) request(kind, flags int, handle, parent uint32, attributes ...*nl.RtAttr) (body []byte, err error) {
	request := nl.NewNetlinkRequest(kind, flags|unix.NLM_F_ACK)
	request.AddData(&nl.TcMsg{Family: nl.FAMILY_ALL, Ifindex: int32(q.device.Attrs().Index), Handle: handle, Parent: parent})
	for _, a := range attributes {
		request.AddData(a)
	}
	if _, err := q.socket.Write(request.Serialize()); err != nil {
		return nil, err
	}
	for {
		n, err := q.socket.Read(q.reply[:])
		if err != nil {
			return nil, err
		}
		messages, err := syscall.ParseNetlinkMessage(q.reply[:n])
		if err != nil {
			return nil, err
		}
		for _, m := range messages {
			switch {
			case m.Header.Seq != request.Seq: // left by a request that failed
			case m.Header.Type != unix.NLMSG_ERROR:
				body = append(body[:0], m.Data...)
			default:
				if failure := -int32(nl.NativeEndian().Uint32(m.Data)); failure != 0 {
					return nil, unix.Errno(failure)
				}
				return body, nil
			}
		}
	}
}
