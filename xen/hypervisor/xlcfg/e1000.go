package xlcfg

import "slices"

// QEMUOptions is the setting with further options for the device model of an HVM guest.
const QEMUOptions = "device_model_args_hvm"

// LeanE1000Property is the property of QEMU's e1000 that LeanE1000 turns off.
const LeanE1000Property = "e1000.extra_mac_registers"

var leanE1000 = []string{"-global", LeanE1000Property + "=off"}

// LeanE1000 gives a guest the e1000 of QEMU 2.4, which lacks some registers for statistics and wake-up. With those, QEMU saves all
// 32,768 registers of the card one by one, which is four fifths of its work for a checkpoint.
//
// It is an ordinary setting of xl, so that the guest has the same card on a host of any release.
func LeanE1000() Setting {
	return Setting{QEMUOptions, "[ " + Quote(leanE1000[0]) + ", " + Quote(leanE1000[1]) + " ]"}
}

// findLeanE1000 returns where the options of LeanE1000 begin among the guest's, or -1.
func (c Config) findLeanE1000() int {
	options := c[QEMUOptions]
	for i := range len(options) - 1 {
		if slices.Equal(options[i:i+2], leanE1000) {
			return i
		}
	}
	return -1
}

// LeanE1000Options returns those of the guest's options for QEMU that LeanE1000 has, which touch nothing of the host.
func (c Config) LeanE1000Options() []string {
	if c.findLeanE1000() < 0 {
		return nil
	}
	return slices.Clone(leanE1000)
}

// WithoutLeanE1000 returns a configuration whose guest gets QEMU's default e1000.
func WithoutLeanE1000(config string) string {
	c, _ := Parse(config) // whoever uses it reports a mistake
	at := c.findLeanE1000()
	if at < 0 {
		return config
	}
	return EditList(config, QEMUOptions, func(i int, option string) (string, bool) { return option, i != at && i != at+1 })
}

func isE1000(nic string) bool {
	model, _ := Option(nic, "model")
	return model == "e1000"
}
