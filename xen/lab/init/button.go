package main

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
)

// inputEvent is struct input_event of Linux' input.h.
type inputEvent struct {
	_          [2]int64 // time
	Type, Code uint16
	Value      int32
}

const (
	eventKey = 1   // EV_KEY
	keyPower = 116 // KEY_POWER
)

// watchPowerButton has the guest power itself off when its ACPI power button is pressed, if it has one.
func watchPowerButton() {
	names, _ := filepath.Glob("/sys/class/input/event*/device/name") // the pattern is well-formed
	for _, name := range names {
		if readTrimmed(name) != "Power Button" {
			continue
		}
		device := "/dev/input/" + filepath.Base(filepath.Dir(filepath.Dir(name)))
		go func() { fmt.Println("holdfast: the power button:", awaitPowerButton(device)) }()
	}
}

func awaitPowerButton(device string) error {
	events, err := os.Open(device)
	if err != nil {
		return err
	}
	defer events.Close()
	for {
		var e inputEvent
		if err := binary.Read(events, binary.LittleEndian, &e); err != nil {
			return err
		}
		if e.Type == eventKey && e.Code == keyPower {
			return powerOff()
		}
	}
}
