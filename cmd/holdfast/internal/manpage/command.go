package manpage

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// addCommand adds the Markdown of a command's page, and of the pages of its subcommands.
func addCommand(pages map[string]string, cmd *cobra.Command) {
	var page strings.Builder
	fmt.Fprintf(&page, "# NAME\n\n%s - %s\n\n", pageName(cmd), escape(cmd.Short))
	arguments := strings.TrimPrefix(cmd.UseLine(), cmd.CommandPath())
	if cmd.HasAvailableSubCommands() && !strings.Contains(cmd.Use, " ") {
		arguments = " COMMAND [flags]"
	}
	fmt.Fprintf(&page, "# SYNOPSIS\n\n**%s**%s\n\n", cmd.CommandPath(), escape(arguments))
	fmt.Fprintf(&page, "# DESCRIPTION\n\n%s\n\n", prose(cmp.Or(cmd.Long, cmd.Short+".")))
	for _, group := range slices.Concat(cmd.Groups(), []*cobra.Group{{Title: "Commands"}}) {
		var list string
		for _, sub := range cmd.Commands() {
			if sub.IsAvailableCommand() && sub.GroupID == group.ID {
				list += definition("**"+pageName(sub)+"**(1)", escape(sub.Short))
				addCommand(pages, sub)
			}
		}
		if group.ID == "" && len(cmd.Groups()) > 0 {
			group.Title = "Other commands"
		}
		page.WriteString(section(strings.ToUpper(strings.TrimSuffix(group.Title, ":")), list))
	}
	page.WriteString(section("OPTIONS", options(cmd.NonInheritedFlags())+options(cmd.InheritedFlags())))
	if cmd.Example != "" {
		page.WriteString(section("EXAMPLES", "```\n"+cmd.Example+"\n```\n\n"))
	}
	var related []string
	cmd.VisitParents(func(parent *cobra.Command) { related = append(related, "**"+pageName(parent)+"**(1)") })
	page.WriteString(section("SEE ALSO", strings.Join(append(related, "**holdfast.toml**(5)", "**holdfastd**(8)"), ", ")+"\n"))
	pages[pageName(cmd)+".1"] = page.String()
}

func pageName(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

func section(title, body string) string {
	if body == "" {
		return ""
	}
	return "# " + title + "\n\n" + body
}

func definition(term, meaning string) string { return term + "\n: " + meaning + "\n\n" }

// zeros are the defaults that --help does not print either.
var zeros = []string{"", "0", "0s", "false", "[]"}

func options(flags *pflag.FlagSet) string {
	var list string
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden || f.Name == "help" {
			return
		}
		term := "**--" + f.Name + "**"
		if f.Shorthand != "" {
			term = "**-" + f.Shorthand + "**, " + term
		}
		value, usage := pflag.UnquoteUsage(f)
		if value != "" {
			term += " *" + escape(value) + "*"
		}
		if !slices.Contains(zeros, f.DefValue) {
			usage += " (default " + f.DefValue + ")"
		}
		list += definition(term, escape(strings.ReplaceAll(usage, "\n", " ")))
	})
	return list
}

var (
	markup = regexp.MustCompile("[\\\\`*_\\[\\]<>|&~#]")
	// columns matches a paragraph whose layout matters: it has an indented line, or a gap between columns.
	columns = regexp.MustCompile(`(?m)^[ \t]|\S {2,}\S`)
)

// escape keeps plain text from being read as Markdown.
func escape(text string) string { return markup.ReplaceAllString(text, `\$0`) }

// prose returns a help text as Markdown.
func prose(help string) string {
	paragraphs := strings.Split(strings.Trim(help, "\n"), "\n\n")
	for i, p := range paragraphs {
		if columns.MatchString(p) {
			paragraphs[i] = "```\n" + p + "\n```"
		} else {
			paragraphs[i] = escape(strings.ReplaceAll(p, "\n", " "))
		}
	}
	return strings.Join(paragraphs, "\n\n")
}
