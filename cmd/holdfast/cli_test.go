package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/reports/render"
)

// TestCommandLinesKeepWorking runs the command lines that docs/reference/commands.md has promised since its first release, and their exit codes. Scripts of
// users have them: a line here may be added, and none changed.
func TestCommandLinesKeepWorking(t *testing.T) {
	folder := t.TempDir()
	script, _, _ := call(t, folder, "scenarios", "show", "restart-host-loss")
	write(t, folder, "mine.hfs", script)
	write(t, folder, "fails.hfs", "scenario fails\npurpose \"an expectation that is not met\"\nhost a\nhost b\nwitness w\nvm db level restart service log on a\n"+
		"at 2s power-off a\nexpect promotions(db) = 5\nrun 5s\n")
	write(t, folder, "good.jsonl", `{"holdfast_history":1,"model":"register","object":"vm1","initial":0,"operations":3,"notes":[{"text":"power off a","from":2,"to":5}]}`+"\n"+
		`{"process":0,"f":"write","key":3,"arg":17,"status":"ok","call":1,"return":4,"call_ns":1200,"return_ns":93000}`+"\n"+
		`{"process":1,"f":"read","key":3,"status":"ok","result":17,"call":2,"return":3}`+"\n"+
		`{"process":0,"f":"write","key":3,"arg":18,"status":"unknown","call":5}`+"\n")
	write(t, folder, "good.edn", "{:process 0, :type :invoke, :f :cas, :value [3 4], :time 120, :index 7}\n{:process 0, :type :fail, :f :cas, :value [3 4]}\n"+
		"{:process 0 :type :invoke :f :read :value nil} {:process 0 :type :ok :f :read :value nil}")
	write(t, folder, "bad.log", "INFO jepsen.util - 3 :invoke :write 4\nINFO jepsen.util - 3 :ok :write 4\nINFO jepsen.util - 3 :invoke :read nil\nINFO jepsen.util - 3 :ok :read nil\n")
	write(t, folder, "nothing.edn", "{:process 0 :type :invoke :f :read}")
	for _, c := range []struct {
		code int
		args []string
	}{
		{exitPass, []string{"certify", "--only", "restart-host-loss", "--out", "report", "--jobs", "2", "--seed", "3"}},
		{exitPass, []string{"certify", "mine.hfs", "--json"}},
		{exitUsage, []string{"certify", "--backend", "sim", "--driver", "remus"}},
		{exitPass, []string{"replay", "mine.hfs", "--seed", "7", "--trace"}},
		{exitPass, []string{"replay", "restart/host-loss", "--json"}},
		{exitLiveness, []string{"replay", "fails.hfs"}},
		{exitPass, []string{"campaign", "--out", "c0", "--seeds", "2", "--first", "1", "--jobs", "2", "--time", "5m", "--run", "5s", "--shard", "0/2"}},
		{exitPass, []string{"campaign", "--out", "c1", "--seeds", "2", "--first", "1", "--run", "5s", "--shard", "1/2", "--json"}},
		{exitPass, []string{"campaign", "--out", "c0", "--seeds", "2", "--first", "1", "--run", "5s", "--shard", "0/2", "--resume"}},
		{exitPass, []string{"campaign", "show", "42", "--unbounded", "--run", "10s"}},
		{exitPass, []string{"report", "merge", "c0", "c1", "--out", "merged", "--json"}},
		{exitInconclusive, []string{"report", "merge", "c0", "--out", "half"}},
		{exitUsage, []string{"reduce", "mine.hfs", "--seed", "1", "--time", "5s", "--tries", "0", "--jobs", "1"}},
		{exitPass, []string{"check", "good.jsonl", "good.edn", "--timeout", "5s"}},
		{exitPass, []string{"check", "--json", "--model", "cas-register", "good.jsonl"}},
		{exitSafety, []string{"check", "--html", "why.html", "bad.log"}},
		{exitInconclusive, []string{"check", "nothing.edn"}},
		{exitUsage, []string{"check", "--timeout", "0s", "good.jsonl"}},
		{exitPass, []string{"scenarios", "list", "--only", "ft/*", "--json"}},
		{exitPass, []string{"scenarios", "show", "ft/power-loss-captured"}},
		{exitPass, []string{"scenarios", "fmt", "--check", "mine.hfs"}},
		{exitPass, []string{"scenarios", "fmt", "-w", "mine.hfs"}},
		{exitPass, []string{"version", "--json"}},
		{exitPass, []string{"version"}},
	} {
		stdout, stderr, code := call(t, folder, c.args...)
		require.Equal(t, c.code, code, "%v: %s%s", c.args, stdout, stderr)
	}
	for _, made := range []string{"report/" + render.CertificateFile, "out/certify/" + render.PageFile, "merged/" + render.CampaignFile, "half/" + render.CampaignFile, "why.html"} {
		require.FileExists(t, filepath.Join(folder, made))
	}

	stored, err := os.ReadFile(filepath.Join(folder, "c0", render.CampaignFile))
	require.NoError(t, err)
	write(t, folder, "c0/"+render.CampaignFile, "\ufeff"+strings.ReplaceAll(string(stored), "\n", "\r\n"))
	_, stderr, code := call(t, folder, "report", "merge", "c0", "c1", "--out", "again")
	require.Equal(t, exitPass, code, "a campaign that an editor on Windows saved: %s", stderr)
}
