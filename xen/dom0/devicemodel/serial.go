package devicemodel

import (
	"errors"
	"fmt"

	"holdfast/xen/dom0/hypercall"
)

// The interrupt enable register of the second serial port, and its bit for received data. Reading it changes nothing.
const secondPortIER, receiveInterrupt = 0x2f9, 1

// SecondPortIsOpen reports whether a program in the guest has its second serial port open. The drivers of Linux and Windows enable its
// interrupt only then. Firmware and boot loaders poll it instead, and would take anything that arrives for keystrokes.
func SecondPortIsOpen(d hypercall.Domain) (bool, error) {
	m, err := open(d, toolSocket)
	if err != nil {
		return false, err
	}
	isOpen, err := m.secondPortIsOpen()
	return isOpen, errors.Join(err, m.Close())
}

func (m *Model) secondPortIsOpen() (bool, error) {
	output, err := m.human(fmt.Sprintf("i /b %#x", secondPortIER))
	if err != nil {
		return false, err
	}
	var port, value uint
	if _, err := fmt.Sscanf(output, "portb[0x%x] = 0x%x", &port, &value); err != nil {
		return false, failed(m.domain, "read a register of its serial port", fmt.Errorf("it answered %q", output))
	}
	const noDevice = 0xff
	return value != noDevice && value&receiveInterrupt != 0, nil
}
