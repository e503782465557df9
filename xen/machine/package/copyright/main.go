// Command copyright prints the file "copyright" of a package. It has the licence of Holdfast, and the notices of all
// modules and scripts that are part of its programs, as their licences demand.
//
//	copyright LICENSE PROGRAM…
package main

import (
	"debug/buildinfo"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// thirdParty is where the web console has its libraries, relative to the folder of LICENSE.
const thirdParty = "xen/web/console/third_party"

var scriptLibraries = []struct{ name, folder string }{
	{"noVNC without its DES cipher (the console serves the source below /third_party/novnc/)", "novnc"},
	{"pako", "novnc/vendor/pako"},
	{"xterm.js", "xterm"},
}

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "copyright:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) < 2 {
		return errors.New("usage: copyright LICENSE PROGRAM…")
	}
	own, err := os.ReadFile(args[0])
	if err != nil {
		return err
	}
	fmt.Printf("Holdfast is under the Apache License 2.0. The programs contain parts of others, whose notices follow it.\n\n%s", own)
	var modules []string
	for _, program := range args[1:] {
		info, err := buildinfo.ReadFile(program)
		if err != nil {
			return err
		}
		for _, m := range info.Deps {
			modules = append(modules, m.Path)
		}
	}
	slices.Sort(modules)
	if err := notices("Go", runtimeFolder()); err != nil {
		return err
	}
	for _, library := range scriptLibraries {
		if err := notices(library.name, filepath.Join(filepath.Dir(args[0]), thirdParty, library.folder)); err != nil {
			return fmt.Errorf("%s: %w", library.name, err)
		}
	}
	for _, path := range slices.Compact(modules) {
		folder, err := folderOf(path)
		if err == nil {
			err = notices(path, folder)
		}
		if err != nil {
			return fmt.Errorf("module %s: %w", path, err)
		}
	}
	return nil
}

// runtimeFolder is where Go itself lies, of which every program has a part.
func runtimeFolder() string {
	folder, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(folder))
}

func folderOf(module string) (string, error) {
	said, err := exec.Command("go", "list", "-m", "-json", module).Output()
	if err != nil {
		return "", err
	}
	var m struct{ Dir string }
	err = json.Unmarshal(said, &m)
	return m.Dir, err
}

// notices prints what a module wants to be said.
func notices(name, folder string) error {
	found := 0
	// A module that follows the REUSE specification has a folder LICENSES.
	for _, pattern := range []string{"LICENSE*", "LICENSES/*", "LICENCE*", "COPYING*", "NOTICE*"} {
		files, err := filepath.Glob(filepath.Join(folder, pattern))
		if err != nil {
			return err
		}
		for _, file := range files {
			if info, err := os.Stat(file); err == nil && info.IsDir() {
				continue
			}
			text, err := os.ReadFile(file)
			if err != nil {
				return err
			}
			found++
			fmt.Printf("\n%s\n%s: %s\n\n%s\n", strings.Repeat("-", 80), name, filepath.Base(file), strings.TrimSpace(string(text)))
		}
	}
	if found == 0 {
		return fmt.Errorf("%s has no licence", folder)
	}
	return nil
}
