//go:build e2e

package deploy

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// block is a part of a page with commands, and the options after "sh" in its fence: machines=1,2 runs it on
// these machines at the same time, turns=1,2 on one after the other, until=interrupted until Ctrl-C, and
// containers=1,2 on machines with a container engine. The first machine is the default.
type block struct {
	section string
	script  string
	// machines are numbered from 1.
	machines    []int
	inTurn      bool
	containers  bool
	interrupted bool
}

// blocks returns the commands of a page in docs/, except those for containers.
func blocks(t *testing.T, page string) []block {
	return slices.DeleteFunc(allBlocks(t, page), func(b block) bool { return b.containers })
}

// allBlocks returns all commands of a page. In a block with output, the commands are the lines that begin
// with a dollar sign.
func allBlocks(t *testing.T, page string) []block {
	text, err := os.ReadFile("../../../docs/" + page)
	require.NoError(t, err)
	var list []block
	section, fence, body := "", "", []string(nil)
	for line := range strings.SplitSeq(string(text), "\n") {
		switch {
		case fence == "" && strings.HasPrefix(line, "#"):
			section = strings.TrimLeft(line, "# ")
		case fence == "" && strings.HasPrefix(line, "```"):
			fence, body = line, nil
		case fence != "" && line == "```":
			if b := parse(t, fence, body); b.script != "" {
				b.section = section
				list = append(list, b)
			}
			fence = ""
		case fence != "":
			body = append(body, line)
		}
	}
	require.NotEmpty(t, list, page)
	return list
}

func parse(t *testing.T, fence string, body []string) block {
	b := block{machines: []int{1}}
	words := strings.Fields(strings.TrimPrefix(fence, "```"))
	if len(words) == 0 {
		for _, line := range body {
			if command, ok := strings.CutPrefix(line, "$ "); ok {
				b.script += command + "\n"
			}
			require.NotRegexp(t, "^(shoal|curl|systemctl) ", line, "write sh beside the fence: then the command is run")
		}
		return b
	}
	if words[0] != "sh" {
		return b
	}
	b.script = strings.Join(body, "\n") + "\n"
	for _, word := range words[1:] {
		key, value, _ := strings.Cut(word, "=")
		switch key {
		case "machines", "turns", "containers":
			b.machines, b.inTurn, b.containers = nil, key == "turns", key == "containers"
			for number := range strings.SplitSeq(value, ",") {
				if n, err := strconv.Atoi(number); err == nil {
					b.machines = append(b.machines, n)
				}
			}
		case "until":
			b.interrupted = true
		default:
			require.Fail(t, "unknown word after the fence", fence)
		}
	}
	return b
}

// on returns the script for one machine: if a line differs between machines, the page has the name and the
// address of the first.
func (b block) on(machine int) string {
	n := strconv.Itoa(machine)
	return strings.NewReplacer("name=s1 me=10.0.0.1\n", "name=s"+n+" me=10.0.0."+n+"\n",
		"me=10.0.0.1\n", "me=10.0.0."+n+"\n").Replace(b.script)
}
