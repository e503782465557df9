package files

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"
)

const (
	// applianceUser runs libguestfs in place of root, and is also its group. Debian and systemd give this ID to nobody, so no other
	// process can look into the appliance.
	applianceUser = 65533
	// applianceMiB is the memory of the appliance.
	applianceMiB = 384
	// maxOutputBytes bounds what a command may print.
	maxOutputBytes = 64 << 10
)

// errorPrefix begins each error that guestfish prints.
var errorPrefix = regexp.MustCompile(`(?m)^(\*stdin\*:\d+: )?libguestfs: error: `)

// commandError is why libguestfs could not carry out a command. It is escaped. The next command may well succeed.
type commandError string

func (e commandError) Error() string { return string(e) }

// guestfish is a running guestfish(1), which takes one command at a time.
type guestfish struct {
	folder   string // only the daemon can create files there
	commands io.Writer
	output   *bufio.Reader
	exited   chan struct{} // closed when its processes and its folder are gone
	progress func()        // called whenever it has done something
}

// startGuestfish starts the program, with a new folder below parent. Both last until ctx ends, or the program does.
func startGuestfish(ctx context.Context, program, parent string, progress func()) (*guestfish, error) {
	folder, err := os.MkdirTemp(parent, folderPrefix)
	if err != nil {
		return nil, err
	}
	g := &guestfish{folder: folder, exited: make(chan struct{}), progress: progress}
	started := make(chan error)
	go func() {
		defer close(g.exited)
		defer os.RemoveAll(folder) // or the next daemon does
		runtime.LockOSThread()     // Pdeathsig is sent when the thread ends that has started the process
		defer runtime.UnlockOSThread()
		wait, err := g.start(ctx, program)
		if started <- err; err == nil {
			wait()
		}
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start guestfish: %w", err)
	}
	return g, nil
}

func (g *guestfish) start(ctx context.Context, program string) (wait func(), err error) {
	temporary, pipe := filepath.Join(g.folder, "tmp"), filepath.Join(g.folder, "pipe")
	err = errors.Join(os.Mkdir(temporary, 0o700), syscall.Mkfifo(pipe, 0o600), share(temporary, 0o770), share(pipe, 0o620), share(g.folder, 0o710))
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, program)
	cmd.Dir = temporary
	cmd.Env = []string{
		"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C", "HOME=" + temporary, "TMPDIR=" + temporary, "XDG_RUNTIME_DIR=" + temporary,
		"LIBGUESTFS_CACHEDIR=/var/tmp", "LIBGUESTFS_BACKEND=direct", "LIBGUESTFS_BACKEND_SETTINGS=force_tcg",
		"LIBGUESTFS_MEMSIZE=" + strconv.Itoa(applianceMiB),
	}
	// If the daemon dies, the kernel kills guestfish, and with it all of its PID namespace. Without root's rights, libguestfs ends QEMU.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	if os.Geteuid() == 0 {
		cmd.SysProcAttr.Cloneflags = syscall.CLONE_NEWPID | syscall.CLONE_NEWNET | syscall.CLONE_NEWIPC
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: applianceUser, Gid: applianceUser}
	}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	output, printed, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer printed.Close()
	g.output, cmd.Stdout, cmd.Stderr = bufio.NewReaderSize(output, maxOutputBytes), printed, printed
	if g.commands, err = cmd.StdinPipe(); err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, errors.Join(err, output.Close())
	}
	// It has inherited the daemon's protection, but should be the first to go. QEMU starts only after the first command.
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", cmd.Process.Pid), []byte("1000"), 0)
	return func() {
		_ = cmd.Wait() // a command that is under way reports that
		_ = output.Close()
	}, nil
}

// share gives the group of guestfish the rights of a mode.
func share(path string, mode os.FileMode) error {
	if os.Geteuid() != 0 {
		return nil
	}
	return errors.Join(os.Chown(path, 0, applianceUser), os.Chmod(path, mode))
}

// listen returns a socket that only guestfish can reach.
func (g *guestfish) listen(name string) (net.Listener, error) {
	path := filepath.Join(g.folder, name)
	listener, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := share(path, 0o660); err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	return listener, nil
}

// call runs a command, and returns what it has printed, without the last line feed. command is trusted, and the arguments are not. After
// any error but a commandError, the program is of no more use.
func (g *guestfish) call(command string, arguments ...string) (string, error) {
	line := "-" + command // with the dash, an error does not end the program
	for _, argument := range arguments {
		line += " " + quote(argument)
	}
	marker := rand.Text() + "\n"                             // no guest can guess it
	_, _ = io.WriteString(g.commands, line+"\necho "+marker) // if the program has ended, its output says why
	var output []byte
	for !bytes.HasSuffix(output, []byte(marker)) {
		part, err := g.output.ReadSlice('\n')
		if output = append(output, part...); len(output) >= maxOutputBytes {
			return "", fmt.Errorf("the answer of libguestfs to %s is too long", command)
		}
		if err != nil {
			return "", errors.New(strings.TrimSuffix("guestfish has ended: "+oneLine(string(output)), ": "))
		}
	}
	g.progress()
	text := strings.TrimSuffix(strings.TrimSuffix(string(output), marker), "\n")
	if errorPrefix.MatchString(text) {
		return "", commandError(oneLine(text))
	}
	return text, nil
}

// oneLine returns the messages of libguestfs as a part of a sentence.
func oneLine(output string) string {
	words := strings.Fields(errorPrefix.ReplaceAllString(output, ""))
	return fmt.Sprintf("%.400s", strings.TrimSuffix(escape(strings.Join(words, " ")), "."))
}

// stream is like call, for a command whose second argument is a file to write. It copies that file to a writer.
func (g *guestfish) stream(to io.Writer, command, path string, options ...string) error {
	pipe := filepath.Join(g.folder, "pipe")
	data, err := os.OpenFile(pipe, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer data.Close()
	// Without a writer of its own, this would see the end of the data before guestfish has opened the pipe.
	writer, err := os.OpenFile(pipe, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	called := make(chan error, 1)
	go func() {
		defer writer.Close()
		output, err := g.call(command, append([]string{path, pipe}, options...)...)
		if err == nil && output != "" { // a complaint of guestfish itself
			err = commandError(oneLine(output))
		}
		called <- err
	}()
	_, writeErr := io.Copy(to, progressReader{data, g.progress})
	_ = data.Close() // after an error, this cancels the command
	if err = <-called; writeErr != nil && (err == nil || errors.As(err, new(commandError))) {
		return commandError(writeErr.Error())
	}
	return err
}

type progressReader struct {
	io.Reader
	progress func()
}

func (p progressReader) Read(b []byte) (int, error) {
	defer p.progress()
	return p.Reader.Read(b)
}
