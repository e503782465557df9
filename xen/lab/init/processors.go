package main

import (
	"bytes"
	"os"
	"runtime"
)

// toolstackSettings is the file that xl reads at each call.
const toolstackSettings = "/etc/xen/xl.conf"

// notOnFirst keeps PVH and HVM guests off the first processor.
//
// Whenever any emulated processor loads its floating-point registers, QEMU rewrites a word of the first one's flags without a lock (cpu_clear_ignne).
// That word also says whether the first processor runs a guest. A lost change to it leaves the guest with Xen's registers, and the guest reboots by a triple fault.
const notOnFirst = "\nvm.hvm.cpumask=\"all,^0\"\n"

// placeGuests says on which processors guests run, if the host has several.
func placeGuests() error {
	processors := runtime.NumCPU()
	if option("holdfast.spare-cpus", "") != "" { // the host has some that dom0 does not see
		processors++
	}
	return spareFirst(toolstackSettings, processors)
}

func spareFirst(file string, processors int) error {
	if processors == 1 {
		return nil
	}
	settings, err := os.ReadFile(file)
	if err != nil || bytes.Contains(settings, []byte(notOnFirst)) { // the process was started again
		return err
	}
	return os.WriteFile(file, append(settings, notOnFirst...), 0o644)
}
