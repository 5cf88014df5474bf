package ctl

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

func TestEachCommandRefusesAnEmptyKeyspace(t *testing.T) {
	checked := 0
	check := func(cmd *cobra.Command) {
		if cmd.Flag("keyspace") != nil && cmd.Runnable() {
			checked++
			require.NoError(t, cmd.ParseFlags([]string{"--keyspace", ""}))
			require.ErrorContains(t, cmd.RunE(cmd, nil), "--keyspace is empty", cmd.CommandPath())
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
		"kv put a $":                      "",
		"kv cas a $ $":                    "",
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
}
