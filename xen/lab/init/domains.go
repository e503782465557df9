package main

import (
	"errors"
	"strconv"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/dom0/xenstore"
	"holdfast/xen/lab/agent"
)

// Domains implements agent.Host. It asks hypervisor and xenstore itself: to start the toolstack costs an emulated host a second of its only processor
// while a guest is protected.
func (h *host) Domains() (list []agent.Domain, err error) {
	xen, err := hypercall.Open()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, xen.Close()) }()
	store, err := xenstore.Open()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	ids, err := store.List("/local/domain")
	if err != nil {
		return nil, err
	}
	for _, text := range ids {
		id, err := strconv.Atoi(text)
		if err != nil || id == 0 {
			continue
		}
		info, err := xen.Info(hypercall.Domain(id))
		if errors.Is(err, hypercall.ErrNoDomain) {
			continue // it has just ended
		}
		if err != nil {
			return nil, err
		}
		name, err := store.Read("/local/domain/" + text + "/name")
		if err != nil {
			continue // it is being made, or taken away
		}
		list = append(list, agent.Domain{ID: id, Name: name, State: stateOf(&info)})
	}
	return list, nil
}

func stateOf(i *hypercall.Info) (letters string) {
	for _, s := range []struct {
		is     bool
		letter string
	}{{i.Paused, "p"}, {i.Shutdown, "s"}, {i.Shutdown && i.Reason == hypercall.Crashed, "c"}, {i.Dying, "d"}} {
		if s.is {
			letters += s.letter
		}
	}
	return letters
}
