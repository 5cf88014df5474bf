package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// transcriptStep is a command in a page's block of the language console, where "$ " begins each command.
type transcriptStep struct {
	command string
	// output is what the page prints below the command. In it, "…" stands for any text.
	output string
	// endless is set if the output ends with ^C.
	endless bool
	// program is the last block of code above the command, for a command that names a source file.
	program string
}

var (
	codeBlock = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")
	// shellCommand ends with the first line break that is neither quoted nor escaped.
	shellCommand = regexp.MustCompile(`^(?:'[^']*'|\\\n|[^'\n])*`)
	// logLine is a line that client-go logs to standard output.
	logLine = regexp.MustCompile(`(?m)^\[\d{4}/\d\d/\d\d .*\n`)
	// identifier matches a timestamp, a cursor or the ID of a lease. Later commands may repeat it.
	identifier = regexp.MustCompile(`\b(?:\d{18}|eyJ[\w-]+|[0-9a-f]{16}|txn-\w{12})\b`)
	// measurement matches the other texts that differ between runs: dates, times, rates and remaining TTLs.
	measurement = regexp.MustCompile(
		`\d{4}-\d\d-\d\d|\d\d:\d\d:\d\d(\.\d+)?|\w+ ago|in \S+, \d+ rows/s|"remaining_ms":\d+|\b\d+m\d+s\b|\d+ s left|─+`)
)

func transcript(page string) (steps []transcriptStep) {
	program := ""
	for _, block := range codeBlock.FindAllStringSubmatch(page, -1) {
		switch block[1] {
		case "go", "python", "js":
			program = block[2]
		case "console":
			for _, text := range strings.Split("\n"+block[2], "\n$ ")[1:] {
				command := shellCommand.FindString(text)
				output, endless := strings.CutSuffix(strings.TrimSpace(text[len(command):]), "^C")
				steps = append(steps, transcriptStep{command, output, endless, program})
			}
		}
	}
	return steps
}

// matches reports whether a command has printed the step's output. If so, it records in actual what each
// identifier of the page stands for. It ignores white space, so that a page can wrap long lines.
func (s transcriptStep) matches(printed string, actual map[string]string) bool {
	steady := func(text string) string {
		return strings.Join(strings.Fields(measurement.ReplaceAllString(text, "~")), "")
	}
	pattern := regexp.QuoteMeta(steady(identifier.ReplaceAllString(s.output, "\x00")))
	pattern = strings.NewReplacer("\x00", `([\w-]{16,})`, "…", ".*").Replace(pattern)
	found := regexp.MustCompile("^" + pattern + "$").FindStringSubmatch(steady(logLine.ReplaceAllString(printed, "")))
	if found == nil {
		return false
	}
	for i, id := range identifier.FindAllString(s.output, -1) {
		actual[id] = found[i+1]
	}
	return true
}

func TestTranscriptsAreCompared(t *testing.T) {
	steps := transcript("```js\ncode\n```\n```console\n$ put 'a\nb'\nOK at 471448448070320130.\n$ watch\na …\n^C\n```\n")
	require.Equal(t, []transcriptStep{
		{"put 'a\nb'", "OK at 471448448070320130.", false, "code\n"}, {"watch", "a …\n", true, "code\n"},
	}, steps)
	actual := map[string]string{}
	for _, wrong := range []string{"", "OK at 5.", "No at 500000000000000000.", "OK at 500000000000000000. Error"} {
		require.False(t, steps[0].matches(wrong, actual), wrong)
	}
	require.True(t, steps[0].matches("OK at\n500000000000000000.\n", actual))
	require.Equal(t, map[string]string{"471448448070320130": "500000000000000000"}, actual)
	require.True(t, steps[1].matches("a b\nc", actual))
}
