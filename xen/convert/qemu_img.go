package convert

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// qemu-img gets open files, so that no name can be taken for an option or a protocol, and it reads the file that was checked.
const inputPath, outputPath, extentPath = "/dev/fd/3", "/dev/fd/4", "/dev/fd/5"

// options returns how qemu-img is to open the image. Which size of a VHD it would choose depends on its release.
func (im *image) options() string {
	options := []string{"driver=" + im.format, "file.filename=" + inputPath}
	switch {
	case im.format == "vhd" && im.vhdBytes != 0:
		options = []string{"driver=vpc", "force_size_calc=current_size", options[1]}
	case im.format == "vhd":
		options = []string{"driver=vpc", "force_size_calc=chs", options[1]}
	}
	if im.limit > 0 {
		return fmt.Sprintf("driver=raw,size=%d,file.%s", im.limit, strings.Join(options, ",file."))
	}
	return strings.Join(options, ",")
}

// target returns how qemu-img is to open the file that gets the image.
func (im *image) target() string {
	if im.isExtent {
		return fmt.Sprintf("driver=raw,offset=%d,size=%d,file.filename=%s", im.at, im.diskBytes, outputPath)
	}
	return "driver=raw,file.filename=" + outputPath
}

// limitMemory is a script that runs its arguments with 1 GiB of memory. qemu-img loads tables of whatever size a header states.
const limitMemory = `ulimit -d 1048576 2>/dev/null; exec "$@"`

// run runs a command of qemu-img on the image, and has its standard output read. output is the second file, if the command has one.
func (im *image) run(ctx context.Context, output *os.File, read func(io.Reader) error, command string, args ...string) error {
	program, err := exec.LookPath("qemu-img")
	if err != nil {
		return errors.New("a disk image needs the program qemu-img. Install the package qemu-utils")
	}
	args = slices.Concat([]string{program, command}, args, []string{"--image-opts", im.options()})
	if output != nil { // the stacks of its many threads would count, and the tables are known to fit by now
		args = append(args, "--target-image-opts", im.target())
	} else {
		args = append([]string{"/bin/sh", "-c", limitMemory, "sh"}, args...)
	}
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	var complaint strings.Builder
	cmd.ExtraFiles, cmd.Stderr = []*os.File{im.file, output}, &truncated{&complaint}
	if im.descriptor != nil {
		cmd.ExtraFiles = []*os.File{im.descriptor, output, im.file}
	}
	// It ends through ctx, or with this thread if the program is killed. A Ctrl-C that reached it first would look like a failure.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return err
	}
	readErr := read(stdout)
	_, _ = io.Copy(io.Discard, stdout) // Wait tells how it ended
	if err := cmd.Wait(); err != nil {
		line, _, _ := strings.Cut(strings.TrimSpace(complaint.String()), "\n")
		return fmt.Errorf("qemu-img %s failed (%w): %q", command, err, strings.ReplaceAll(line, im.options(), im.file.Name()))
	}
	return readErr
}

// truncated keeps only the start of what is written: a damaged image can make qemu-img complain about each of its clusters.
type truncated struct{ *strings.Builder }

func (t *truncated) Write(b []byte) (int, error) {
	t.Builder.Write(b[:min(len(b), max(0, 1024-t.Len()))])
	return len(b), nil
}

// inspect finds the size of the disk, and refuses an image that is damaged.
func (im *image) inspect(ctx context.Context) error {
	var info struct {
		Size    int64  `json:"virtual-size"`
		Backing string `json:"backing-filename"`
	}
	if err := im.run(ctx, nil, func(r io.Reader) error { return json.NewDecoder(r).Decode(&info) }, "info", "--output=json"); err != nil {
		return im.explainOpen(err)
	}
	switch {
	case info.Backing != "":
		return errBackingFile
	case info.Size > maxDiskBytes:
		return fmt.Errorf("its disk has %d bytes, and the limit is 1 PiB", info.Size)
	case info.Size < im.vhdBytes/sector*sector:
		return fmt.Errorf("it is damaged: its footer states %d bytes, and qemu-img finds %d", im.vhdBytes, info.Size)
	}
	if im.diskBytes = info.Size; im.format == "raw" {
		return nil
	}
	// convert reads what lies beyond the end of the file as zeros. check finds tables there, and map finds data.
	if im.format != "vhd" {
		const onlyLeaks = 3
		err := im.run(ctx, nil, func(io.Reader) error { return nil }, "check", "-q")
		if exit, is := errors.AsType[*exec.ExitError](err); err != nil && (!is || exit.ExitCode() != onlyLeaks) {
			return fmt.Errorf("it is truncated or damaged: %w", err)
		}
	}
	return im.run(ctx, nil, im.checkMap, "map", "--output=json")
}

// explainOpen adds the remedy to qemu-img's reasons for not opening a VHDX.
func (im *image) explainOpen(err error) error {
	switch {
	case im.format != "vhdx":
	case strings.Contains(err.Error(), "log that needs to be replayed"):
		return errors.New("it was not closed cleanly, and its log has writes that are not in the disk yet. " +
			"Shut the VM down and export it again, or run \"qemu-img check -r all\" on a copy of the file and import that")
	case strings.Contains(err.Error(), "Operation not supported"):
		return fmt.Errorf("%w. Most likely %w", err, errParentDisk)
	}
	return err
}

// checkMap reads the output of qemu-img map, which can be long.
func (im *image) checkMap(r io.Reader) error {
	decoder := json.NewDecoder(r)
	if _, err := decoder.Token(); err != nil {
		return err
	}
	for decoder.More() {
		var extent struct {
			Length int64
			Offset *int64 // in the file; not for a hole, or compressed data
		}
		if err := decoder.Decode(&extent); err != nil {
			return err
		}
		if extent.Offset != nil && *extent.Offset+extent.Length > im.fileBytes {
			return errors.New("it is truncated: some of its data lies beyond the end of the file")
		}
	}
	return nil
}

// convert writes the disk into a file of zeros, and reports its progress from 0 to 1.
func (im *image) convert(ctx context.Context, to *os.File, progress func(float64)) error {
	follow := func(r io.Reader) error {
		for lines := bufio.NewReader(r); ; {
			line, err := lines.ReadString('\r')
			if err != nil {
				return nil // progress is all that is lost
			}
			var percent float64
			if _, err := fmt.Sscanf(strings.TrimSpace(line), "(%f/100%%)", &percent); err == nil {
				progress(percent / 100)
			}
		}
	}
	return im.run(ctx, to, follow, "convert", "-p", "-n", "--target-is-zero")
}

// namelessFile returns a temporary file that is gone when it is closed, or the program is killed.
func namelessFile() (*os.File, error) {
	fd, err := unix.MemfdCreate("holdfast-import", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create a temporary file: %w", err)
	}
	return os.NewFile(uintptr(fd), "a temporary file"), nil
}
