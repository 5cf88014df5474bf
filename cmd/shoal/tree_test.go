package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

// run runs a command line in this process.
func run(args ...string) (string, error) {
	root := command()
	var out bytes.Buffer
	root.SetOut(&out)
	root.SetErr(&out)
	root.SetArgs(args)
	_, err := execute(root)
	return out.String(), err
}

// An error on the command line suggests what was probably meant, or lists the choices, and says where the
// help is.
func TestMistakesOnTheCommandLine(t *testing.T) {
	for args, want := range map[string]string{
		"plaground":                   "\"plaground\" is not a command of shoal; did you mean \"playground\"?\nSee `shoal --help`",
		"completion tcsh":             "\"tcsh\" is not a command of shoal completion, which has bash, fish, powershell, zsh\nSee `shoal completion --help`",
		"help playgrounds":            "\"playgrounds\" is not a command of shoal; did you mean \"playground\"?\nSee `shoal --help`",
		"ctl stores --help":           "\"stores\" is not a command of shoal ctl; did you mean \"store\"?\nSee `shoal ctl --help`",
		"store --statusaddr a:1":      "unknown flag: --statusaddr; did you mean --status-addr?\nSee `shoal store --help`",
		"ctl region splt 2":           "\"splt\" is not a command of shoal ctl region; did you mean \"split\"?\nUsage: shoal ctl region [ID] [flags]\nSee `shoal ctl region --help`",
		"ctl store x":                 "\"x\" is not an id; it must be a number above 0",
		"ctl store limit 1 -1.5":      "-1.5 looks like a flag; a -- before the arguments makes it a value: shoal ctl store limit -- … -1.5\nUsage: shoal ctl store limit [STORE|all [RATE]] [flags]\nSee `shoal ctl store limit --help`",
		"playground --nothing-at-all": "unknown flag: --nothing-at-all\nSee `shoal playground --help`",
		"playground 3":                "\"3\" is not a command of shoal playground, which has display, scale-in, scale-out\nSee `shoal playground --help`",
		"playground --kv three":       "invalid argument \"three\" for \"--kv\" flag: must be an integer\nSee `shoal playground --help`",
	} {
		_, err := run(strings.Fields(args)...)
		require.EqualError(t, err, want, args)
	}
	_, err := run("ctl", "region", "1", "--help")
	require.NoError(t, err)
	for _, group := range []string{"region", "store"} {
		_, err = run("ctl", group, "NOSUCH", "--help")
		require.ErrorContains(t, err, `"NOSUCH" is not a command of shoal ctl `+group)
	}
	_, err = run("ctl", "region", "1", "2")
	require.ErrorContains(t, err, "\nUsage: shoal ctl region ")
}

func TestWordsOfOtherToolsLeadToTheCommand(t *testing.T) {
	for typed, meant := range map[string]string{
		"ctl put a b": "kv put", "ctl put a b --ttl 1s": "kv put", "ctl get a": "kv get", "get a": "kv get",
		"ctl kv set a b": "kv put", "ctl kv delete a": "kv del", "ctl kv ls": "kv scan", "kv get a": "kv",
		"ctl status": "health", "status": "health", "ctl member list": "member", "ctl region list": "region",
		"ctl member remove a": "member delete", "ctl operator list": "operator show", "ctl kv watch a": "watch",
	} {
		_, err := run(strings.Fields(typed)...)
		require.ErrorContains(t, err, `did you mean "shoal ctl `+meant+`"?`, typed)
	}
}

// Each command has help, which fits into a terminal of 100 columns; only examples may be longer.
func TestHelpFits(t *testing.T) {
	root := command()
	finish(root)
	walk(root, func(cmd *cobra.Command) {
		require.NotEmpty(t, cmd.Short, cmd.CommandPath())
		out, err := run(append(strings.Fields(cmd.CommandPath())[1:], "--help")...)
		require.NoError(t, err)
		require.Contains(t, out, "Usage:", cmd.CommandPath())
		if !cmd.IsAvailableCommand() || cmd.Name() == "help" || cmd.HasParent() && cmd.Parent().Name() == "completion" {
			return
		}
		text, rest, _ := strings.Cut(out, "\nExamples:\n")
		_, flags, _ := strings.Cut(rest, "\nFlags:\n")
		for line := range strings.SplitSeq(text+flags, "\n") {
			require.LessOrEqual(t, len([]rune(line)), helpWidth, "%s: %s", cmd.CommandPath(), line)
		}
	})
}

func TestACommandOfCommandsHelps(t *testing.T) {
	out, err := run("bench")
	require.NoError(t, err)
	require.Contains(t, out, "shoal bench [command]")
	require.NotContains(t, out, "shoal bench [flags]")
}

// Completion offers the possible values, files for file arguments, and otherwise nothing.
func TestCompletion(t *testing.T) {
	for args, want := range map[string]string{
		"store --engine ":         "pebble\nbadger\nmem\n:4\n",
		"playground --engine ":    "pebble\nbadger\nmem\n:4\n",
		"scheduler --log-level ":  "debug\ninfo\nwarn\nerror\nfatal\n:4\n",
		"store --config ":         "toml\n:8\n",
		"playground --kv.config ": "toml\n:8\n",
		"playground --data-dir ":  ":16\n",
		"store --log-file ":       ":0\n",
		"store --addr ":           ":4\n",
		"version ":                ":4\n",
		"help playg":              "playground\tStart a whole cluster on this machine\n:4\n",
	} {
		args, last := strings.Fields(args), ""
		if args[0] == "help" {
			args, last = args[:1], args[1]
		}
		out, err := run(append(append([]string{cobra.ShellCompRequestCmd}, args...), last)...)
		require.NoError(t, err)
		require.Contains(t, out, want, args)
		require.True(t, strings.HasPrefix(out, want), "%v: %s", args, out)
	}
	out, err := run("completion", "--help")
	require.NoError(t, err)
	require.Contains(t, out, "~/.local/share/bash-completion/completions/shoal")
}

// The configuration files of the packages are valid, and so are the printed defaults.
func TestSampleConfigurations(t *testing.T) {
	for _, service := range []string{"scheduler", "store"} {
		defaults, err := run(service, "--print-sample-config")
		require.NoError(t, err)
		require.Contains(t, defaults, "\n[log]\n")
		for _, file := range []string{"../../etc/shoal/" + service + ".toml", sample(t, defaults)} {
			out, err := run(service, "--config", file, "--config-check")
			require.NoError(t, err)
			require.Equal(t, "config check successful\n", out)
		}
	}
}

func sample(t *testing.T, text string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "store.toml")
	require.NoError(t, os.WriteFile(name, []byte(text), 0o600))
	return name
}
