package xlcfg

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
)

// The settings on which Holdfast relies, by the form that xl wants. It ignores one of another form with a warning, so
// the guest would not be what its file seems to say.
var (
	listSettings   = []string{"disk", "vif", "device_model_args_hvm"}
	stringSettings = []string{"name", "uuid", "type", "builder", "kernel", "ramdisk", "bootloader", "device_model_version", "device_model_override"}
	numberSettings = []string{"memory", "maxmem", "vcpus", "maxvcpus"}
)

// python finds what only the former toolstack xm could read.
var python = regexp.MustCompile(`(?m)^[ \t]*(import|from|if|for|def)[ \t]+[a-z_(]`)

// Check returns the first thing in a configuration that xl would reject, or would ignore although it defines the
// guest. Errors wrap ErrSyntax.
//
// A comment in the last line needs no line feed after it, as it does for xl: whoever hands the text to xl adds one.
func Check(text string) error {
	if strings.HasPrefix(strings.TrimSpace(text), "<") {
		return fmt.Errorf("%w: it is XML, as libvirt uses it. Convert it with virsh domxml-to-native xen-xl", ErrSyntax)
	}
	if before, _, found := strings.Cut(text, "\x00"); found {
		return errorAt(strings.Count(before, "\n")+1, "a NUL byte; save the file as UTF-8")
	}
	p := newParser(text)
	err := p.file()
	if err = cmp.Or(p.mistake, err); err == nil {
		return cmp.Or(p.checkForms(), p.checkType(), p.checkDisks())
	}
	if python.MatchString(text) {
		return fmt.Errorf("%w. The file has Python code, which only the former toolstack xm ran", err)
	}
	return err
}

func (p *parser) checkForms() error {
	for _, name := range listSettings {
		if s, there := p.settings[name]; there && (!s.list || s.nested) {
			return errorAt(s.line, `xl ignores %s unless it is a list of strings: %[1]s = [ "…" ]`, name)
		}
	}
	for _, name := range stringSettings {
		if s := p.settings[name]; s.list {
			return errorAt(s.line, "xl ignores %s because it is a list; remove the brackets", name)
		}
	}
	for _, name := range numberSettings {
		s, there := p.settings[name]
		if !there {
			continue
		}
		if n, ok := integer(strings.Join(s.values, ",")); !ok || n < 0 || s.list || s.added {
			return errorAt(s.line, "xl ignores %s unless it is one whole number, without a unit and without +=", name)
		}
	}
	return nil
}

func (p *parser) checkType() error {
	kind, builder := p.settings["type"], p.settings["builder"]
	if _, err := guestType(kind.values, builder.values); err != nil {
		return errorAt(max(kind.line, builder.line), "%v", err)
	}
	return nil
}

func (p *parser) checkDisks() error {
	s := p.settings["disk"]
	for _, spec := range s.values {
		if _, err := parseDisk(spec); err != nil {
			return errorAt(s.line, "disk %q: %v", spec, err)
		}
	}
	return nil
}
