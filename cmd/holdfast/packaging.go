//go:build packaging

package main

import (
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/manpage"
	"holdfast/xen/base/version"
)

// addPackagingCommand adds the command with which "make package" writes the manual pages and the shell completion.
// The program that hosts get is built without it, and so without a Markdown renderer.
func addPackagingCommand(root *cobra.Command) {
	root.AddCommand(&cobra.Command{
		Use: "package-files FOLDER", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			pages, err := manpage.All(root, os.DirFS("."), version.Number())
			if err != nil {
				return err
			}
			if err := pages.Write(filepath.Join(args[0], "man")); err != nil {
				return err
			}
			return root.GenBashCompletionFileV2(filepath.Join(args[0], "completion"), true)
		},
	})
}
