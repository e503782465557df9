// Command loop4kn gives a loop device sectors of 4096 bytes, which the losetup of BusyBox cannot.
package main

import (
	"log"
	"os"

	"golang.org/x/sys/unix"
)

func main() {
	f, err := os.OpenFile(os.Args[1], os.O_RDWR, 0)
	if err == nil {
		err = unix.IoctlSetInt(int(f.Fd()), unix.LOOP_SET_BLOCK_SIZE, 4096)
	}
	if err != nil {
		log.Fatal(err)
	}
}
