package policyfile

import (
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"

	"holdfast/engine/model"
)

const example = `[host.a]
site = "Zürich"
memory = "60GiB"

[host."b.example"]
repair = "36h"

[group.clinic]
vms = ["app", "db"]
level = "ft"
apart = "hosts"
second = "other-site"
start-order = 2

[vm.db]
second = "any"
start-order = 1
start-delay = "90s"

[[apart]]
vms = ["dns1", "dns2"]
copies = true
`

func parse(t *testing.T, text string) *Policies {
	t.Helper()
	f, err := Parse(text)
	require.NoError(t, err)
	return &f.Policies
}

func TestVMsInheritFromTheirGroup(t *testing.T) {
	p := parse(t, example)
	require.Equal(t, example, p.Format())
	app := VMPolicy{
		Group: "clinic", Level: model.LevelFT, HasLevel: true, Second: model.SiteOther,
		StartOrder: 2, StartDelay: 10 * time.Second, StartTimeout: 2 * time.Minute,
	}
	require.Equal(t, app, p.VM("app"))
	db := app
	db.Second, db.StartOrder, db.StartDelay = model.SiteAny, 1, 90*time.Second
	require.Equal(t, db, p.VM("db"))
	require.False(t, p.VM("other").HasLevel)
	require.Equal(t, HostPolicy{Site: "Zürich", MemoryMiB: 60 << 10}, p.Host("a"))
	require.Equal(t, model.Repair{MTBF: 36 * time.Hour}, p.Host("b.example").Repair)
	require.Equal(t, []Separation{{Apart{[]string{"app", "db"}, false}, "clinic"}, {Apart{[]string{"dns1", "dns2"}, true}, ""}}, p.Separations())
}

func TestOtherSpellingsMeanTheSame(t *testing.T) {
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(example)
	require.NoError(t, err)
	for name, text := range map[string]string{
		"Notepad": "\ufeff" + strings.ReplaceAll(example, "\n", "\r\n"), "UTF-16": utf16, "no final newline": strings.TrimSpace(example),
		"inline": `
			apart = [{copies = true, vms = ['dns2', 'dns1']}]
			host = {a = {site = 'Zürich', memory = '61440 MB'}, 'b.example'.repair = '2160m'}
			vm.app.group = 'clinic' # a comment
			vm.db = {group = 'clinic', second = 'any', start-order = '1', start-delay = '1m30s', repair = 'default'}
			[group]
			clinic = {level = 'FT', apart = 'hosts', second = 'other-site', start-order = 0x2}`,
	} {
		require.Equal(t, example, parse(t, text).Format(), name)
	}
}

func TestErrorsNameTheirPlace(t *testing.T) {
	for text, want := range map[string]string{
		"":                                       "line 1, column 1: the file is empty",
		"[\x00v\x00":                             "line 1, column 2: found a NUL byte",
		"[vm.db]\nsecond = other-site":           "line 2, column 10: ",
		"[vm.db]\nsecond = “any”":                "line 2, column 10: found '“' (U+201C) outside quotes",
		"[vm.db]\nsecond =\u00a0'any'":           "line 2, column 9: found '\\u00a0' (U+00A0)",
		"host.a.site='x'\nhost.b.site='X'":       "line 2, column 13: a has the site x, which differs from X only in case",
		"[vm.'größe'] x":                         "line 1, column 14: ",
		"[vm.db]\n\n[vm.db]":                     "line 3, column 2: ",
		"[vm.db]\nbalance = true\nbalance = 1":   "line 3, column 1: ",
		"[vms.db]":                               `line 1, column 2: there is no table "vms"; did you mean vm?`,
		"[[vm]]":                                 "line 1, column 3: write [vm.NAME]",
		"[vm]\nsecond = 'any'":                   "line 2, column 1: second must follow a header with a name",
		"site = 'north'":                         "line 1, column 1: site must follow a header",
		"[host.a.example]":                       "line 1, column 9: host a has no table",
		"[vm.db]\n  start_order = 1":             `line 2, column 3: a VM has no setting "start_order"; did you mean start-order?`,
		"[vm.db]\nmemory = '1G'":                 "line 2, column 1: memory is a setting of a host, not of a VM",
		"[host.a]\nmemory = 64":                  `line 2, column 10: "64" is not valid for memory; use a size with its unit`,
		"[host.a]\nmemory = '1,5G'":              "line 2, column 10: ",
		"[host.a]\nsite = ['north']":             "line 2, column 1: site takes one value",
		"[vm.db]\nstart-order = 1.5":             "line 2, column 15: ",
		"[vm.db]\nstart-delay = 30":              "line 2, column 15: ",
		"[vm.db]\ngroup = 'clinc'":               "line 2, column 9: the file has no [group.clinc]",
		"[group.none]":                           "line 1, column 8: a group cannot be called",
		"[group.x]\nvms = 'db'":                  "line 2, column 1: vms takes a list",
		"group.x.vms=['db']\ngroup.y.vms=['db']": "line 2, column 14: db is already in group x",
		"[apart]\nvms = ['a', 'b']":              "line 1, column 2: begin each rule with [[apart]]",
		"[[apart]]\nvms = ['a']":                 "line 1, column 3: it takes at least two VMs",
		"[[apart]]\nvms = ['a', 'a']":            "line 1, column 3: a is named twice",
		"[[apart]]\ncopies = 'yes'":              "line 2, column 1: copies takes true or false",
	} {
		_, err := Parse(text)
		require.ErrorContains(t, err, want, "%q", text)
	}
}

// The library compares each key with all earlier ones, which takes seconds for such a file. It would report the key that is repeated at
// the end, so the earlier error shows that it has not run.
func TestParseStopsAtTheFirstMistake(t *testing.T) {
	var keys []string
	for i := range 20_000 {
		keys = append(keys, fmt.Sprintf("k%d=1", i))
	}
	keys = append(keys, keys[0])
	for want, text := range map[string]string{
		"line 1, column 1: k0 must follow a header":         strings.Join(keys, "\n"),
		`line 1, column 8: a VM has no setting "k0"`:        "vm.db={" + strings.Join(keys, ",") + "}",
		"line 257, column 3: the file has more than 256 ru": strings.Repeat("[[apart]]\n", 20_000) + "[vm]\n[vm]",
	} {
		_, err := Parse(text)
		require.ErrorContains(t, err, want)
	}
}

func TestErrorsQuoteLittle(t *testing.T) {
	for _, form := range []string{
		"'X' = 1", "['X']", "[vm.db]\n'X' = 1", "[vm.db.'X']", "[group.'X']", "[vm.db]\nsecond = 'X'", "[vm.'X']\n[vm.'X']",
		"[[apart]]\n'X' = 1", "[[apart]]\nvms = ['X', 'X']", "group.a.vms = ['X']\ngroup.b.vms = ['X']",
	} {
		_, err := Parse(strings.ReplaceAll(form, "X", strings.Repeat("ä ", 40_000)))
		require.Error(t, err, form)
		require.Less(t, utf8.RuneCountInString(err.Error()), 500, form)
		require.True(t, utf8.ValidString(err.Error()), form)
	}
}

func TestDiff(t *testing.T) {
	before := parse(t, example)
	after := before.Clone()
	require.Empty(t, Diff(before, after))
	require.NoError(t, after.Set(Host, "a", "memory", "auto"))
	require.NoError(t, after.Set(Group, "clinic", "level", "ha"))
	require.NoError(t, after.Set(VM, "web", "group", "clinic"))
	after.RemoveApart([]string{"dns2", "dns1"})
	require.Equal(t, []string{
		"- host a: memory = 60GiB", "~ group clinic: level = ha (was ft)", "+ vm web: group = clinic", "- apart dns1 dns2 = copies",
	}, Diff(before, after))
	require.Equal(t, example, before.Format(), "a clone shares nothing")
}

func FuzzParse(f *testing.F) {
	f.Add(example)
	f.Add("apart = [{vms = ['a\\b', \"\\u0001\"]}]\ngroup.'x.y' = {balance = true}")
	f.Fuzz(func(t *testing.T, text string) {
		file, err := Parse(text)
		if err != nil {
			require.ErrorAs(t, err, new(*Error))
			return
		}
		require.Empty(t, Diff(&file.Policies, parse(t, "# again\n"+file.Format())))
	})
}
