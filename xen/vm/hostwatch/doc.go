// Package hostwatch has the sensors for a member's disks and its guests' ports, and takes back what returns after a failure.
//
//	Disk       writes to a folder, and mounts the file system for copies again   (package filesystem)
//	Ports      puts uplinks and guests' ports back on their bridges              (hypervisor.PortKeeper)
//	Addresses  configures the NIC of a link when it appears                      (package netconf)
//
// Each runs in a goroutine of its own, for which nothing waits: a disk may hang for good. None of them undoes what an administrator
// has done to a device that was there all along.
package hostwatch
