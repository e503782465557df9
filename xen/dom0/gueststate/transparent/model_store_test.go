package transparent

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/dom0/xenstore"
)

// store implements Store. It calls watches before a change returns.
type store struct {
	mu      sync.Mutex
	nodes   map[string]string
	watches map[*string]func(string)
	written []string
	broken  error // of each Write
}

func newStore() *store {
	return &store{nodes: map[string]string{}, watches: map[*string]func(string){}}
}

func below(path, directory string) bool { return strings.HasPrefix(path+"/", directory+"/") }

func (s *store) Read(path string) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if value, found := s.nodes[path]; found {
		return value, nil
	}
	return "", xenstore.ErrMissing
}

func (s *store) Write(path, value string) error {
	if s.broken == nil {
		s.set(path, value)
	}
	return s.broken
}

func (s *store) set(path string, value any) {
	s.change(path, func() { s.nodes[path], s.written = fmt.Sprint(value), append(s.written, path) })
}

func (s *store) Remove(path string) error {
	s.change(path, func() { maps.DeleteFunc(s.nodes, func(node, _ string) bool { return below(node, path) }) })
	return nil
}

func (s *store) change(path string, apply func()) {
	s.mu.Lock()
	apply()
	watches := maps.Clone(s.watches)
	s.mu.Unlock()
	for watched, call := range watches {
		if below(path, *watched) {
			call(path)
		}
	}
}

// tree returns the nodes below a directory, by their relative paths.
func (s *store) tree(directory string) map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	found := map[string]string{}
	for path, value := range s.nodes {
		if name, is := strings.CutPrefix(path, directory+"/"); is {
			found[name] = value
		}
	}
	return found
}

func (s *store) List(path string) (names []string, _ error) {
	for node := range s.tree(path) {
		name, _, _ := strings.Cut(node, "/")
		names = append(names, name)
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

func (s *store) Watch(path string, call func(string)) (func() error, error) {
	s.mu.Lock()
	s.watches[&path] = call
	s.mu.Unlock()
	call(path)
	return func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.watches, &path)
		return nil
	}, nil
}

func (x *domain) frontend(name string) string {
	return fmt.Sprintf("/local/domain/%d/device/%s", x.id, name)
}

func (x *domain) backend(name string) string {
	return "/local/domain/0/backend/" + strings.Replace(name, "/", fmt.Sprintf("/%d/", x.id), 1)
}

// addDevice does what the toolstack does, and starts a backend that waits for its frontend.
func (x *domain) addDevice(name string) {
	front, back := x.frontend(name), x.backend(name)
	for path, value := range map[string]any{
		front + "/backend": back, front + "/backend-id": 0, front + "/state": 1,
		back + "/frontend": front, back + "/state": 2, back + "/multi-queue-max-queues": 4, back + "/max-ring-page-order": 4,
	} {
		x.store.set(path, value)
	}
	if strings.HasPrefix(name, "vif/") {
		x.store.set(back+"/feature-sg", 1)
	}
	state := front + "/state"
	x.store.watches[&state] = func(string) {
		if nodes := x.store.tree(front); nodes["state"] == "4" && x.store.tree(back)["state"] == "2" {
			x.store.set(back+"/state", x.connectBackend(nodes))
		}
	}
}

// connectBackend binds a frontend's ports and maps its rings. It returns the backend's new state: connected, or closing.
func (x *domain) connectBackend(nodes map[string]string) (state int) {
	state = 5
	for node, value := range nodes {
		switch n, _ := strconv.ParseUint(value, 10, 32); {
		case strings.Contains(node, "event-channel"):
			if int(n) >= len(x.ports) || x.ports[n].Kind != hypercall.PortUnbound {
				return 5
			}
			x.ports[n].Kind, state = hypercall.PortInterdomain, 4
		case strings.Contains(node, "ring-ref"), node == "page-gref":
			if entry := x.grant(uint32(n)); entry == nil || entry[0] != grantAccess {
				return 5
			}
			x.grant(uint32(n))[0] |= grantReading | grantWriting
		}
	}
	return state
}

// xenstored is its end of a domain's ring. It works only when it is notified.
type xenstored struct {
	received, unsent []byte
	watches          []watch
}

func (x *domain) serveStoreRing() {
	page := x.page(storeFrame)
	requestsRead, requests, repliesRead, replies := shared32(page, 2048), shared32(page, 2052), shared32(page, 2056), shared32(page, 2060)
	for ; requestsRead.Load() != requests.Load(); requestsRead.Add(1) {
		x.received = append(x.received, page[requestsRead.Load()%1024])
	}
	reply := func(kind uint32, payload string) {
		x.unsent = slices.Concat(x.unsent, words(kind, 0, 0, uint32(len(payload))), []byte(payload))
	}
	for len(x.received) >= 16 && len(x.received)-16 >= int(order.Uint32(x.received[12:])) {
		kind, payload := order.Uint32(x.received), string(x.received[16:][:order.Uint32(x.received[12:])])
		x.received = x.received[16+len(payload):]
		switch fields := strings.Split(payload, "\x00"); {
		case kind == 2:
			reply(kind, fmt.Sprint(x.id))
		case kind == 4 && len(fields) == 3 && !strings.Contains(payload, " "):
			x.watches = append(x.watches, watch{fields[0], fields[1]})
			reply(kind, "OK\x00")
			reply(15, payload)
		default:
			reply(16, "EINVAL\x00")
		}
	}
	for ; len(x.unsent) > 0 && replies.Load()-repliesRead.Load() < 1024; replies.Add(1) {
		page[1024+replies.Load()%1024], x.unsent = x.unsent[0], x.unsent[1:]
	}
	x.raise(storePort)
}
