package main

import (
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/xen/qualify/probe"
	"holdfast/xen/qualify/service"
)

// endingFile exists once the guest shuts down. The first process starts the second one again, which must then leave the disk alone.
const endingFile = "/run/ending"

// startProbe mounts the ext4 file system on a disk and starts the probe. It returns the file for the journal of the registers.
func startProbe(disk string) (journal string, err error) {
	if waitFile(endingFile, 0) == nil {
		for {
			time.Sleep(time.Hour)
		}
	}
	if err := errors.Join(loadModules("/etc/lab/modules-later"), os.MkdirAll(dataDir, 0o755)); err != nil {
		return "", err
	}
	if !mounted(dataDir) {
		if err := unix.Mount(disk, dataDir, "ext4", 0, ""); err != nil {
			return "", fmt.Errorf("mounting %s: %w", disk, err)
		}
	}
	journal = dataDir + "/registers"
	f, err := os.OpenFile(journal, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return "", err
	}
	if err := errors.Join(f.Truncate(service.MinDisk), f.Close()); err != nil {
		return "", err
	}
	// This waits until the kernel's random generator is ready. The kernel logs that once, and must not do so during a test.
	if _, err := unix.Getrandom(make([]byte, 1), 0); err != nil {
		return "", fmt.Errorf("getrandom: %w", err)
	}
	_, err = probe.Start(probe.Config{Disk: dataDir + "/verified", Folder: dataDir, Memory: 1 << 20})
	return journal, err
}

// unmountWait is how long killed processes may take to close their files.
const unmountWait = time.Minute

// unmountData ends all other processes and unmounts what startProbe mounted, if anything.
func unmountData() error {
	if option("holdfast.probe", "") == "" || !mounted(dataDir) {
		return nil
	}
	if err := errors.Join(os.WriteFile(endingFile, nil, 0o644), unix.Kill(-1, unix.SIGKILL)); err != nil {
		return err
	}
	for end := time.Now().Add(unmountWait); ; time.Sleep(20 * time.Millisecond) {
		err := unix.Unmount(dataDir, 0)
		if err == nil {
			return nil
		}
		if err != unix.EBUSY || time.Now().After(end) {
			return fmt.Errorf("unmounting %s: %w", dataDir, err)
		}
	}
}
