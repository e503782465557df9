package transparent

import (
	"errors"
	"fmt"
	"time"
)

// The page through which a guest talks to xenstored, and the messages in it: io/xs_wire.h.
const (
	storeRingBytes = 1024
	storeRequests  = 0
	storeReplies   = storeRingBytes
	storeIndices   = 2 * storeRingBytes // req_cons, req_prod, rsp_cons, rsp_prod

	messageBytes     = 16
	mostPayloadBytes = 4096
	messageRead      = 2
	messageWatch     = 4
	messageEvent     = 15
)

// storePosition returns the indices of the two rings, and whether both are empty.
func storePosition(page []byte) (position [4]uint32, idle bool) {
	for i := range position {
		position[i] = shared32(page, storeIndices+4*i).Load()
	}
	return position, position[0] == position[1] && position[2] == position[3]
}

// storeRing talks to xenstored in the name of a twin: a watch belongs to the connection on which it was made.
type storeRing struct {
	page   []byte
	notify func() error
	unsent []byte
}

func appendMessage(b []byte, kind uint32, payload string) []byte {
	return append(append(b, words(kind, 0, 0, uint32(len(payload)))...), payload...)
}

// register makes the watches, and takes the replies out of the ring. So it does with the event that each new watch fires: the guest has had
// that. A watch that xenstored refuses is lost, as it would be in a migration.
func (r *storeRing) register(watches []watch) error {
	for _, w := range watches {
		r.unsent = appendMessage(r.unsent, messageWatch, w.Path+"\x00"+w.Token+"\x00")
	}
	r.unsent = appendMessage(r.unsent, messageRead, "domid\x00") // its reply comes behind the last of those events
	for replies := len(watches) + 1; replies > 0; {
		var header [messageBytes]byte
		if err := r.receive(header[:]); err != nil {
			return err
		}
		size := order.Uint32(header[12:])
		if size > mostPayloadBytes {
			return fmt.Errorf("xenstored has sent it a message of %d bytes", size)
		}
		if err := r.receive(make([]byte, size)); err != nil {
			return err
		}
		if order.Uint32(header[:]) != messageEvent {
			replies--
		}
	}
	return nil
}

// receive fills b, and sends requests as there is room for them.
func (r *storeRing) receive(b []byte) error {
	consumed := shared32(r.page, storeIndices+8)
	for began, told := time.Now(), false; len(b) > 0; {
		if at := consumed.Load(); at != shared32(r.page, storeIndices+12).Load() {
			b[0], b, told = r.page[storeReplies+at%storeRingBytes], b[1:], false
			consumed.Store(at + 1)
			continue
		}
		if r.send() || !told { // xenstored may be waiting for room
			if err := r.notify(); err != nil {
				return err
			}
			told = true
		} else if time.Sleep(pollInterval); time.Since(began) > stubTime {
			return errors.New("xenstored does not answer it")
		}
	}
	return nil
}

// send reports whether there was anything to send, and room for it.
func (r *storeRing) send() bool {
	produced := shared32(r.page, storeIndices+4)
	at := produced.Load()
	n := min(len(r.unsent), storeRingBytes-int(min(at-shared32(r.page, storeIndices).Load(), storeRingBytes)))
	for i, b := range r.unsent[:n] {
		r.page[storeRequests+(at+uint32(i))%storeRingBytes] = b
	}
	produced.Store(at + uint32(n))
	r.unsent = r.unsent[n:]
	return n > 0
}
