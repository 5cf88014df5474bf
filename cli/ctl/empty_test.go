package ctl

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

func TestEachCommandRefusesAnEmptyKeyspace(t *testing.T) {
	checked, pd := 0, scheduler(t)
	check := func(cmd *cobra.Command) {
		if cmd.Flag("keyspace") != nil && cmd.Runnable() {
			checked++
			require.NoError(t, cmd.ParseFlags([]string{"--keyspace", "", "--pd", pd, "--timeout", "1ns"}))
			require.ErrorContains(t, cmd.RunE(cmd, []string{"a", "read", "c"}), "--keyspace is empty", cmd.CommandPath())
		}
	}
	var visit func(cmd *cobra.Command)
	visit = func(cmd *cobra.Command) {
		fresh, _, err := treeWithShell().Find(strings.Fields(cmd.CommandPath())[1:]) // commands share their flags
		require.NoError(t, err)
		check(fresh)
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(treeWithShell())
	require.Greater(t, checked, 25)
}

func TestOtherJSONIsNoEmptyPlan(t *testing.T) {
	file := filepath.Join(t.TempDir(), "plan.json")
	require.NoError(t, os.WriteFile(file, []byte("{}"), 0o600))
	_, err := runWith("", "--pd", scheduler(t), "recover", "apply", file)
	require.ErrorContains(t, err, "is no plan")
}

func TestEmptyWords(t *testing.T) {
	pd := scheduler(t)
	for line, empty := range map[string]string{
		"kv del a $":                      "KEY",
		"kv scan --prefix $":              "--prefix",
		"kv import a.csv --prefix $":      "--prefix",
		"watch $":                         "PREFIX",
		"lock $ -- true":                  "NAME",
		"access grant $ admin":            "CERTIFICATE",
		"region split 2 a $":              "KEY",
		"placement replicas --prefix $ 1": "the prefix",
		"recover plan f --lost-stores $":  "--lost-stores",
		"kv put a $":                      "the value",
		"kv put a -":                      "the value",
		"kv cas a b $":                    "the value",
		"kv put a $ --read-as text":       "",
		"kv cas a $ b":                    "",
		"kv del $ --read-as hex":          "",
		"kv scan $ --end $":               "",
		"placement replicas a $ 1":        "",
	} {
		args := strings.Fields("--timeout 1ns --pd " + pd + " " + line)
		for i := slices.Index(args, "$"); i >= 0; i = slices.Index(args, "$") {
			args[i] = ""
		}
		_, err := runWith("", args...)
		if require.Error(t, err, line); empty == "" {
			require.NotContains(t, err.Error(), unsetVariable, line)
		} else {
			require.ErrorContains(t, err, empty+" "+unsetVariable, line)
		}
	}
	_, err := runWith("put a 1\nput b ''\n", "--pd", pd, "kv", "atomic")
	require.ErrorContains(t, err, "line 2: the value "+unsetVariable)
}
