package terminal

import (
	"fmt"
	"os"
	"strings"
)

// Typed reports whether this process was started at a shell's prompt, directly or through sudo. It is false without Linux's /proc.
//
// An interactive shell makes each command the leader of the terminal's foreground process group. The commands of a script stay in the
// script's group, and one that ssh -t runs leads its whole session.
func Typed() bool {
	p, found := readProcess(os.Getpid())
	if !found {
		return false
	}
	for {
		parent, _ := readProcess(p.parent)
		if parent.name != "sudo" {
			return p.id == p.foregroundGroup && p.id != p.session
		}
		p = parent // sudo may give its command another terminal, so what counts is how sudo was started
	}
}

// process has some fields of proc_pid_stat(5).
type process struct {
	name                                 string
	id, parent, session, foregroundGroup int
}

func readProcess(id int) (p process, found bool) {
	content, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", id))
	_, stat, _ := strings.Cut(string(content), "(")
	end := strings.LastIndex(stat, ")") // the name may have parentheses too
	if err != nil || end < 0 {
		return process{}, false
	}
	p = process{id: id, name: stat[:end]}
	var state, group, device string
	_, err = fmt.Sscan(stat[end+1:], &state, &p.parent, &group, &p.session, &device, &p.foregroundGroup)
	return p, err == nil
}
