//go:build race

package nonblock

import "syscall"

// Only the ordinary calls tell the race detector which memory they touch, and that a read comes after its write.

func read(fd uintptr, b []byte) (int, error)  { return syscall.Read(int(fd), b) }
func write(fd uintptr, b []byte) (int, error) { return syscall.Write(int(fd), b) }
