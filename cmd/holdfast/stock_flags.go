package main

import "github.com/spf13/cobra"

// stockFlags choose stock machines for a lab. Builds without the lab have them too, because certify does.
type stockFlags struct {
	stock    bool
	xen, deb string
}

// add adds the flags to a command. Each help text begins with prefix.
func (f *stockFlags) add(cmd *cobra.Command, prefix string) {
	cmd.Flags().BoolVar(&f.stock, "stock", false, prefix+"stock Debian machines with systemd, udev and LVM; the guest is Debian with Redis")
	cmd.Flags().StringVar(&f.xen, "xen", "", "with --stock: `VERSION` of Xen: 4.17 on Debian 12 (default), or 4.20 on Debian 13")
	cmd.Flags().StringVar(&f.deb, "package", "", "with --stock: Debian package `FILE` that every machine installs")
}

// given reports whether any of them was given.
func (f *stockFlags) given() bool { return *f != stockFlags{} }

// String returns them as a command line has them, each after a space.
func (f *stockFlags) String() (flags string) {
	if f.stock {
		flags = " --stock"
	}
	if f.xen != "" {
		flags += " --xen " + f.xen
	}
	if f.deb != "" {
		flags += " --package " + f.deb
	}
	return flags
}
