package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"holdfast/xen/lab"
	"holdfast/xen/lab/poolsetup"
)

// members are the machines that run the daemon.
var members = []string{"a", "b", lab.Witness}

// programs are Holdfast's, below the root of a host or of the folder with its files.
var programs = []string{"usr/sbin/holdfastd", "usr/bin/holdfast"}

// digestFile tells a later run which programs a kept lab has.
const digestFile = "usr/lib/holdfast.sha256"

// settings allow for emulated hosts, which stall for seconds under load.
const settings, hostSettings = "patience = 5\n", "[disks]\ntimeout-seconds = 120\n" + metricsSettings

// metricsSettings let the bench count checkpoints.
const metricsSettings = "[metrics]\nlisten = \"127.0.0.1:9472\"\n"

// writeHostFiles fills dir with what the lab unpacks on each machine: Holdfast's files, and the guest's kernel.
func writeHostFiles(dir, holdfast, system string) error {
	sum, err := digest(holdfast)
	if err != nil {
		return err
	}
	if err := os.CopyFS(dir, os.DirFS(holdfast)); err != nil {
		return err
	}
	boot := filepath.Join(dir, lab.ImageBootDir)
	unit := filepath.Join(dir, "usr/lib/systemd/system/holdfastd.service")
	return errors.Join(
		os.WriteFile(filepath.Join(dir, digestFile), []byte(sum), 0o644),
		// Without this instruction TLS chooses ChaCha20. AES-GCM is the fastest cipher on hardware, and by far the slowest in the emulator.
		copyFile(unit, unit, "\n[Service]\nEnvironment=GODEBUG=cpu.pclmulqdq=off\n"),
		os.MkdirAll(boot, 0o755),
		copyFile(filepath.Join(system, "vmlinuz"), filepath.Join(boot, "vmlinuz"), ""),
		copyFile(filepath.Join(system, "initrd.img"), filepath.Join(boot, "initrd.img"), ""))
}

// copyFile copies a file, and appends a text to the copy.
func copyFile(from, to, suffix string) error {
	content, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, append(content, suffix...), 0o644)
}

// digest identifies the programs in a folder of Holdfast's files.
func digest(dir string) (string, error) {
	sum := sha256.New()
	for _, name := range programs {
		content, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return "", fmt.Errorf("-daemon: %w; \"make build\" writes the files to bin/host", err)
		}
		sum.Write(content)
	}
	return fmt.Sprintf("%x", sum.Sum(nil)), nil
}

// level returns the column of one of Holdfast's levels. lease is the value of the setting output-lease.
func level(column, name, lease string) protection {
	return protection{
		name: column, holdfast: true,
		enter: func(ctx context.Context, b *bench) error {
			if err := b.formPool(ctx); err != nil {
				return err
			}
			script := fmt.Sprintf("holdfast protect %s %s --when-ready\nholdfast settings output-lease=%s\n", guestName, name, lease)
			if _, err := b.onHost(ctx, "a", script+awaitRedundant); err != nil {
				return err
			}
			return b.replaceDaemons(ctx) // last, because it waits for a redundant guest after each restart
		},
		check: func(ctx context.Context, b *bench) (string, error) {
			status, err := b.onHost(ctx, "a", "holdfast status --json || true") // it also fails for a warning
			if err == nil {
				err = checkStatus(status, name)
			}
			return status, err
		},
	}
}

const awaitRedundant = `until holdfast status --json 2>/dev/null | grep -q '"state": *"REDUNDANT"'; do sleep 1; done`

// formPool founds the pool, unless the lab has one.
func (b *bench) formPool(ctx context.Context) error {
	const marker = "/run/pool-formed"
	if _, err := b.onHost(ctx, "a", "test -e "+marker); err == nil {
		return nil
	}
	configure := func(text string) string {
		return "until grep -q waiting /var/log/daemon.log; do sleep 0.2; done\ncat >/etc/holdfast/holdfast.toml <<'END'\n" + text + "END\n"
	}
	out, err := b.onHost(ctx, "a", configure(settings+hostSettings)+"holdfast init bench"+poolsetup.AddressFlags("a"))
	if err != nil {
		return err
	}
	joins := poolsetup.JoinCommands(out)
	if len(joins) != 2 {
		return fmt.Errorf("holdfast init printed %d commands to join, expected 2: %s", len(joins), out)
	}
	return b.steps(ctx,
		step{"b", configure(settings+hostSettings) + joins[0] + poolsetup.AddressFlags("b")},
		step{lab.Witness, configure(settings) + joins[1] + poolsetup.AddressFlags(lab.Witness)},
		step{"a", "touch " + marker})
}

// replaceDaemons gives a kept lab this run's programs, if it has other ones. It restarts one daemon at a time, so that the guest stays on its host.
func (b *bench) replaceDaemons(ctx context.Context) error {
	sum, err := digest(b.daemon)
	if err != nil {
		return err
	}
	if running, err := b.onHost(ctx, "a", "cat /"+digestFile); err != nil || running == sum {
		return err
	}
	say("replacing the daemons")
	var pushes sync.WaitGroup
	errs := make([]error, len(members))
	for i, member := range members {
		pushes.Go(func() { errs[i] = b.pushPrograms(ctx, member) })
	}
	pushes.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	// Asking for the status at once would take half of the only CPU from the starting daemon, which must be back before it is suspected.
	const restart = "kill $(cat /run/daemon.pid); sleep 12\n"
	return b.steps(ctx, step{lab.Witness, restart + awaitRedundant}, step{"b", restart + awaitRedundant},
		step{"a", restart + awaitRedundant + "\nprintf " + sum + " >/" + digestFile})
}

func (b *bench) pushPrograms(ctx context.Context, member string) error {
	if member == lab.Witness { // its root file system is in memory, and has no room for everything twice
		if _, err := b.onHost(ctx, member, "rm -rf /usr/bin/holdfast "+lab.ImageBootDir); err != nil {
			return err
		}
	}
	for _, name := range programs {
		content, err := os.ReadFile(filepath.Join(b.daemon, name))
		if err != nil {
			return err
		}
		if err := b.lab.Agent(ctx, member).Push(ctx, "/"+name, 0o755, int64(len(content)), bytes.NewReader(content)); err != nil {
			return fmt.Errorf("copying %s to %s: %w", name, member, err)
		}
	}
	return nil
}

// vmStatus is the guest's part of "holdfast status --json".
type vmStatus struct {
	Level, State, RunsOn, Note string
}

func parseStatus(text string) (vmStatus, error) {
	var s struct{ VMs []vmStatus }
	if err := json.Unmarshal([]byte(text), &s); err != nil || len(s.VMs) != 1 {
		return vmStatus{}, fmt.Errorf("holdfast status does not show the guest: %.200s", text)
	}
	return s.VMs[0], nil
}

// checkStatus fails unless the guest is redundant at a level, on the host where it started.
func checkStatus(text, level string) error {
	vm, err := parseStatus(text)
	if err == nil && (vm.State != "REDUNDANT" || vm.Level != level || vm.RunsOn != hosts[0]) {
		err = fmt.Errorf("the guest is %s at level %s on host %s: %s", strings.ToLower(vm.State), vm.Level, vm.RunsOn, vm.Note)
	}
	return err
}

// saveLogs saves the daemons' logs. It only reports a failure, which must not hide the column's own.
func (b *bench) saveLogs(ctx context.Context, p protection) {
	for _, host := range hosts {
		log, err := b.onHost(ctx, host, "cat /var/log/daemon.log")
		if err == nil {
			err = os.WriteFile(filepath.Join(b.out, p.name+"-"+host+".log"), []byte(log), 0o644)
		}
		if err != nil {
			say("saving the daemon's log: %v", err)
		}
	}
}
