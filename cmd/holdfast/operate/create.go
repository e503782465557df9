package operate

import (
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/units"
)

func createCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	vm := &v1.CreateVM{}
	var memory string
	var disks []string
	var vlans []uint
	cmd := &cobra.Command{
		Use: "create VM --disk SIZE", Short: "Create a protected VM with empty disks, and boot it from a disc",
		Long: `Creates an HVM guest with empty mirrored disks, a NIC and a CD drive, and waits until it is protected. It boots from
the disc until a system is installed on its first disk. "holdfast config" shows its settings.

--iso takes the name of an image from "holdfast iso upload", or the path of a file that both of its hosts have.`,
		Example: "  holdfast create web --iso debian.iso --disk 20G\n" +
			"  holdfast create erp --os windows --iso /srv/iso/server.iso --disk 80G --disk 500G --memory 8G --vcpus 4 --level ft",
		Args: names(1, "the name of the new VM"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if vm.Level, err = api.ParseLevel(vm.Level); err != nil {
				return err
			}
			if err := setSizes(vm, memory, disks); err != nil {
				return err
			}
			if vm.Iso, err = o.discPath(cmd.Context(), vm.Iso); err != nil {
				return err
			}
			for _, id := range vlans {
				vm.Vlans = append(vm.Vlans, uint32(min(id, math.MaxUint32)))
			}
			vm.Vm, vm.Os, vm.Firmware = args[0], strings.ToLower(vm.Os), strings.ToLower(vm.Firmware)
			vm.Controller = strings.ToLower(vm.Controller)
			return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_CreateVm{CreateVm: vm}})
		},
	}
	o.flags(cmd)
	flags := cmd.Flags()
	flags.StringVar(&vm.Iso, "iso", "", "the ISO image for its CD drive (default: none)")
	flags.StringSliceVar(&disks, "disk", nil, "the size of a disk, such as 20G; may be given up to three times, or five with ahci")
	flags.StringVar(&memory, "memory", "2G", "its memory")
	flags.Uint32Var(&vm.Vcpus, "vcpus", 1, "its processors")
	flags.StringVar(&vm.Level, "level", "ha", "restart, ha, ft or none")
	flags.StringVar(&vm.Os, "os", "linux", "linux, windows, or windows-2025 with the timers that Server 2025 needs, which rule out level ft")
	flags.StringVar(&vm.Controller, "controller", "", "ide or ahci, for its emulated disks (default: ide)")
	flags.StringSliceVar(&vm.Bridges, "bridge", nil, "a list with the bridge of each NIC (default: one NIC on the host's default bridge)")
	flags.UintSliceVar(&vlans, "vlan", nil, "a list with the VLAN of each NIC, or 0 for none")
	flags.Lookup("vlan").DefValue = "" // or the help would show an empty list
	flags.StringVar(&vm.Firmware, "firmware", "", "bios or uefi (default: uefi for Windows or a first disk over 2 TiB, if its hosts have it)")
	flags.StringVar(&vm.On, "on", "", "the host that runs it (default: the member that is asked)")
	flags.StringVar(&vm.Second, "second", "", "the host for its second copy (default: the pool chooses)")
	return cmd
}

func setSizes(vm *v1.CreateVM, memory string, disks []string) error {
	mib, err := units.ParseMemory(memory)
	if err != nil {
		return fmt.Errorf("%q is not valid for --memory; %w", memory, err)
	}
	vm.MemoryMib = uint32(min(mib, math.MaxUint32))
	if len(disks) == 0 {
		return errors.New("specify the size of its disk, as in --disk 20G")
	}
	for _, size := range disks {
		bytes, err := units.ParseSize(size)
		if err != nil {
			return fmt.Errorf("%q is not valid for --disk; %w", size, err)
		}
		vm.DiskBytes = append(vm.DiskBytes, bytes)
	}
	return nil
}

func discCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	var eject bool
	cmd := &cobra.Command{
		Use: "disc VM FILE|--eject", Short: "Change or eject the disc in a VM's CD drive",
		Long: `Puts an ISO image into the VM's first CD drive, or empties it, even if the guest has locked it. The VM keeps running,
and keeps that disc after a reboot, migration or failover.

FILE is the name of an image from "holdfast iso upload", or the path of a file that both of its hosts have.`,
		Example: "  holdfast disc erp drivers.iso\n  holdfast disc erp --eject",
		Args: func(cmd *cobra.Command, args []string) error {
			if eject {
				return names(1, "a VM, and either a file or --eject")(cmd, args)
			}
			return names(2, "a VM, and either a file or --eject")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			change := &v1.ChangeDisc{Vm: args[0]}
			if !eject {
				if args[1] == "" {
					return errors.New("the name of the file is empty; to remove the disc, use --eject")
				}
				if change.Iso, err = o.discPath(cmd.Context(), args[1]); err != nil {
					return err
				}
			}
			return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_ChangeDisc{ChangeDisc: change}})
		},
	}
	o.flags(cmd)
	cmd.Flags().BoolVar(&eject, "eject", false, "leave the drive empty")
	return cmd
}

func rebootCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	var hard bool
	cmd := &cobra.Command{
		Use: "reboot VM", Short: "Reboot a VM",
		Long: `Asks the guest to reboot, and waits up to five minutes until it boots again. That needs Xen's PV drivers in the guest.
A guest that does not react is left running. Pending changes of its configuration need stop and start instead.
If the guest is shutting down for a restart, revert or move, --hard only powers it off, and that operation boots it.`,
		Args: names(1, "the name of one VM"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_Reboot{Reboot: &v1.Reboot{Vm: args[0], Hard: hard}}})
		},
	}
	o.flags(cmd)
	cmd.Flags().BoolVar(&hard, "hard", false, "reset the guest without a shutdown, as in a power cut")
	return cmd
}

func deleteCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	var confirm string
	cmd := &cobra.Command{
		Use: "delete VM", Short: "Delete a stopped VM with its disks",
		Long: `Removes a stopped VM from the pool, and deletes the files that Holdfast created for its disks, including its recovery
copy. All of its hosts must be up. Backups, and devices such as LVM volumes, are kept. Confirm by typing the VM's name,
or with --confirm VM.`,
		Args: names(1, "the name of one VM"),
		RunE: func(cmd *cobra.Command, args []string) error {
			r := &v1.DoRequest{Order: &v1.DoRequest_DeleteVm{DeleteVm: &v1.AboutVM{Vm: args[0]}}}
			if err := o.revision(cmd.Context(), r, args[0]); err != nil {
				return err
			}
			return o.risk(cmd.Context(), r, args[0], confirm)
		},
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&confirm, "confirm", "", "the VM's name, to confirm without a prompt")
	return cmd
}
