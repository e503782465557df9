package guestconfig

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/xen/hypervisor/xlcfg"
)

// xlExclusive are the lists that give a guest a device, file, socket or port of its host, or may do so.
var xlExclusive = strings.Fields(`pci usbdev dtdev ioports iomem irqs vtpm channel p9
	device_model_args device_model_args_pv`)

func (xl) DropExclusive(config string) (_ string, dropped []string) {
	c, err := xlcfg.Parse(config)
	if err != nil {
		return config, nil // whoever uses it reports that
	}
	replace := func(key string, values []string) {
		if !slices.Equal(values, c[key]) {
			config += "\n" + xlList(key, values) // the last setting of a name counts
			dropped = append(dropped, key)
		}
	}
	for _, key := range xlExclusive {
		replace(key, nil)
	}
	replace(xlcfg.QEMUOptions, c.LeanE1000Options())
	replace("usbdevice", slices.DeleteFunc(slices.Clone(c["usbdevice"]), func(d string) bool { return strings.HasPrefix(d, "host:") }))
	replace("serial", slices.Repeat([]string{"pty"}, len(c["serial"])))
	if c.Number("spice", 0) != 0 { // its port is fixed
		config, dropped = xlcfg.SetNumber(config, "spice", 0), append(dropped, "spice")
	}
	if c.Number("vncunused", 1) == 0 {
		config, dropped = xlcfg.SetNumber(config, "vncunused", 1), append(dropped, "vncunused")
	}
	for _, o := range []struct{ list, option string }{{"vif", "vifname"}, {"vfb", "vncunused"}} {
		config = xlcfg.EditList(config, o.list, func(_ int, spec string) (string, bool) {
			if _, has := xlcfg.Option(spec, o.option); has {
				dropped = append(dropped, o.option)
			}
			return replaceOption(spec, o.option, ""), true
		})
	}
	return config, slices.Compact(dropped)
}

func (xl) Confine(config string) (_ string, ejected bool, err error) {
	config, discs := xlcfg.EjectDiscs(config)
	c, err := xlcfg.Parse(config)
	if err != nil {
		return "", false, err
	}
	if settings := c.HostAccess(); len(settings) > 0 {
		return "", false, fmt.Errorf("xl may run programs or open files as root because of %s", strings.Join(settings, ", "))
	}
	return config, len(discs) > 0, nil
}

func (xl) EjectDeleted(config string, listed func(id string) bool) (_ string, ejected []string) {
	config = xlcfg.EditList(config, "disk", func(_ int, spec string) (string, bool) {
		drive := xlcfg.Config{"disk": {spec}}.Disks()[0]
		id, name := PoolDisc(drive.Target)
		if !drive.CD || id == "" || listed(id) {
			return spec, true
		}
		ejected = append(ejected, name)
		return xlcfg.Disk{Device: drive.Device, CD: true, ReadOnly: true}.On(""), true
	})
	return config, ejected
}
