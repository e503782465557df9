package history

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"
)

// TestSavedAgain: each format, saved again as editors, Windows and PowerShell save text, is the same history.
func TestSavedAgain(t *testing.T) {
	var own bytes.Buffer
	require.NoError(t, Encode(&own, samples()[2]))
	for name, text := range map[string]string{
		"JSON Lines":  own.String(),
		"EDN":         foreignSeeds()[2] + "\n",
		"old log":     foreignSeeds()[1],
		"jepsen.log":  jepsenLog,
		"history.txt": historyText,
	} {
		want := decodeText(t, text)
		windows := strings.ReplaceAll(text, "\n", "\r\n")
		wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(windows)
		require.NoError(t, err)
		for way, saved := range map[string]string{
			"mark": "\ufeff" + text, "Windows": windows, "mark and Windows": "\ufeff" + windows, "UTF-16": wide,
			"no last line feed": strings.TrimSuffix(text, "\n"), "blank last lines": text + "\n \n",
		} {
			require.Equal(t, want, decodeText(t, saved), "%s, %s", name, way)
		}
	}
}

const jepsenLog = `2024-05-03 10:00:00,500{GMT}	INFO	[jepsen test runner] jepsen.core: Relative time begins now
2024-05-03 10:00:01,101{GMT}	INFO	[jepsen worker 1] jepsen.util: 1	:invoke	:write	["k" "a b"]
2024-05-03 10:00:01,102{GMT}	INFO	[jepsen nemesis] jepsen.util: :nemesis	:info	:start	{"n1" #{"n2"}}
2024-05-03 10:00:01,103{GMT}	WARN	[jepsen worker 1] jepsen.util: retrying
2024-05-03 10:00:01,203{GMT}	INFO	[jepsen worker 1] jepsen.util: 1	:info	:write	["k" "a b"]	:timeout
java.net.SocketTimeoutException: Read timed out
`

const historyText = "0\t:invoke\t:cas\t[1 2]\n0\t:fail\t:cas\t[1 2]\tno such key\n  at line 3\n1\t:invoke\t:read\tnil\n1\t:ok\t:read\t-7\n"

func TestWhatJepsenWrites(t *testing.T) {
	require.Equal(t, &History{Model: Register, Initial: Nil, Assumed: true, Texts: []string{"a b"}, Keys: []string{"k"}, Operations: []Operation{
		{Process: 1, Func: Write, Status: Unknown, Call: 1, Return: Never},
	}, Notes: []Note{{Text: "start info", From: 2, To: 2}}}, decodeText(t, jepsenLog))
	require.Equal(t, &History{Model: CASRegister, Initial: Nil, Assumed: true, Operations: []Operation{
		{Process: 0, Func: CAS, Arg: 1, Arg2: 2, Status: Fail, Call: 1, Return: 2}, // for whatever reason
		{Process: 1, Func: Read, Status: OK, Result: -7, Call: 3, Return: 4},
	}}, decodeText(t, historyText))
}

func TestLocks(t *testing.T) {
	log := func(calls ...string) string {
		var text strings.Builder
		for i, call := range calls {
			process, value, _ := strings.Cut(call, " ")
			f := "acquire"
			if i%2 == 1 {
				f = "release"
			}
			fmt.Fprintf(&text, "{:process %s :type :invoke :f :%s :value %s}\n{:process %s :type :ok :f :%s :value {:token %d}}\n", process, f, value, process, f, i)
		}
		return text.String()
	}
	for name, c := range map[string]struct {
		text  string
		locks Locks
		keys  []string
	}{
		"no names":                   {log("0 nil", "0 nil", "1 nil"), GuessLocks, nil},
		"one name":                   {log(`0 "a"`, `0 "a"`, `1 "a"`), GuessLocks, nil},
		"tokens of releases":         {log("0 nil", "0 17", "1 nil", "1 18"), GuessLocks, nil},
		"two locks that are shared":  {log(`0 "a"`, `0 "a"`, `1 "a"`, `1 "a"`, `1 :b`), GuessLocks, []string{"a", "b"}},
		"two locks, as told":         {log(`0 "a"`, `0 "a"`, `1 "b"`), NamedLocks, []string{"a", "b"}},
		"names of clients, as told":  {log(`0 "a"`, `0 "a"`, `1 "b"`), OneLock, nil},
		"requests have names, one a": {log(`0 "a"`, `0 "a"`, `0 "b"`), OneLock, nil},
	} {
		t.Run(name, func(t *testing.T) {
			h, err := Options{Locks: c.locks}.DecodeAny("f", strings.NewReader(c.text))
			require.NoError(t, err)
			require.Equal(t, Mutex, h.Model)
			require.Equal(t, c.keys, h.Keys)
		})
	}
}

func TestSetFirstValue(t *testing.T) {
	integers, texts, store := decodeText(t, historyText), decodeText(t, jepsenLog), &History{Model: KeyValue, Text: true, Assumed: true}
	for _, c := range []struct {
		h           *History
		value, want string
	}{
		{integers, "7", "7"}, {integers, "nil", "nil"}, {texts, "a b", `"a b"`}, {texts, `"nil"`, `"nil"`}, {texts, "nil", "nil"}, {store, "x", `"x"`},
	} {
		require.NoError(t, c.h.SetFirstValue(c.value))
		require.Equal(t, c.want, c.h.FirstValue())
		require.False(t, c.h.Assumed)
		require.NoError(t, c.h.Validate())
	}
	require.ErrorContains(t, integers.SetFirstValue("x"), "expected an integer or nil")
	require.ErrorContains(t, (&History{Model: Bank}).SetFirstValue("1"), "a bank has no first value")
}

func TestTextsSurviveTheFile(t *testing.T) {
	for _, file := range []string{
		`{"holdfast_history":1,"text":true,"model":"cas-register","initial":"x","operations":1}` + "\n" +
			`{"process":0,"f":"cas","key":0,"arg":["x","y"],"status":"ok","call":1,"return":2}` + "\n",
		`{ "operations":0,"model":"key-value","initial":"x","text":true,"holdfast_history":1}` + "\n",
		`{"holdfast_history":1,"model":"key-value","initial":"x","text":true,"operations":0}` + "\n",
	} {
		h := decodeText(t, file)
		require.Equal(t, `"x"`, h.FirstValue())
		var again bytes.Buffer
		require.NoError(t, Encode(&again, h))
		require.Equal(t, h, decodeText(t, again.String()))
	}
}

// TestMoreCalls: calls are counted once, wherever the text is cut into blocks.
func TestMoreCalls(t *testing.T) {
	const calls = 200_000
	for _, size := range []int{7, 11, 13} { // so that borders fall everywhere
		text := strings.Repeat((":invoke" + strings.Repeat(" ", size))[:size], calls)
		require.True(t, moreCalls(strings.NewReader(text), calls-1))
		require.False(t, moreCalls(strings.NewReader(text), calls))
	}
}
