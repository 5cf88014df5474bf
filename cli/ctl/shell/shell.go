// Package shell (internal) reads lines and runs each of them as a command of a cobra tree: at a terminal,
// with editing, history and completion, or from a script.
//
// Split divides a line into words. Each line gets a fresh tree, because a tree keeps the flags of its last
// run. Commands, flags, help and completion are therefore the same as on the command line, and exist once.
// Ctrl-C ends the running command, in the same way as outside of the shell, but not the shell.
package shell

import (
	"bufio"
	"context"
	stderrors "errors"
	"fmt"
	"io"
	"strings"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"
)

// Shell runs the commands of a tree.
type Shell struct {
	// Tree builds the commands. Lines may leave out the path of its root, such as "shoal ctl". The shell adds a
	// command that ends it.
	Tree func() *cobra.Command
	// Completing prepares a tree for completing a line; it may be nil.
	Completing func(tree *cobra.Command)
	// Out and Err receive the output of commands and their errors.
	Out, Err io.Writer
}

// errLeave is the error with which the exit command ends the shell.
var errLeave = errors.NewNoStackError("leave the shell")

// ErrInput is the error for commands that read standard input, because the shell reads its lines from there.
var ErrInput = errors.NewNoStackError("in the shell, standard input is the shell's; run this command outside of it")

// maxLine limits a line of a script; it is large because values can be.
const maxLine = 64 << 20

// Script runs lines until one fails, or with keepGoing all lines. The error names the failed line, or the
// number of failed lines.
func (s *Shell) Script(ctx context.Context, in io.Reader, keepGoing bool) error {
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, maxLine)
	ran, failed := 0, 0
	for n := 1; lines.Scan(); n++ {
		line := strings.TrimPrefix(lines.Text(), "\ufeff")
		did, err := s.run(ctx, line)
		switch {
		case stderrors.Is(err, errLeave):
			return verdict(ran, failed)
		case err == nil:
		case !keepGoing || stderrors.Is(err, context.Canceled):
			return errors.Annotatef(err, "line %d (%s)", n, abridged(line))
		default:
			failed++
			fmt.Fprintf(s.Err, "Error: line %d (%s): %v\n", n, abridged(line), err)
		}
		if did {
			ran++
		}
	}
	if err := lines.Err(); err != nil {
		return errors.Annotatef(err, "reading the script after %d commands", ran)
	}
	return verdict(ran, failed)
}

func verdict(ran, failed int) error {
	if failed > 0 {
		return errors.Errorf("%d of %d commands failed", failed, ran)
	}
	return nil
}

// abridged shortens a line for messages.
func abridged(line string) string {
	const most = 60
	line = strings.TrimSpace(line)
	if runes := []rune(line); len(runes) > most {
		return string(runes[:most]) + "…"
	}
	return line
}

// run runs one line; did is false if the line is empty.
func (s *Shell) run(ctx context.Context, line string) (did bool, err error) {
	words, err := Split(line)
	if err != nil {
		return true, err
	}
	tree := s.tree()
	if words = ownWords(tree, words); len(words) == 0 {
		return false, nil
	}
	tree.SetArgs(words)
	return true, tree.ExecuteContext(ctx)
}

// tree returns the caller's tree, prepared for one line.
func (s *Shell) tree() *cobra.Command {
	tree := s.Tree()
	tree.AddCommand(&cobra.Command{
		Use:               "exit",
		Aliases:           []string{"quit"},
		Short:             "Leave the shell; so does Ctrl-D",
		Args:              cobra.NoArgs,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE:              func(*cobra.Command, []string) error { return errLeave },
	})
	tree.CompletionOptions.DisableDefaultCmd = true
	tree.SilenceUsage, tree.SilenceErrors = true, true
	tree.SetIn(refused{})
	tree.SetOut(s.Out)
	tree.SetErr(s.Err)
	return tree
}

// refused is the standard input of commands; reading it fails.
type refused struct{}

func (refused) Read([]byte) (int, error) { return 0, ErrInput }

// ownWords removes the path of the root from the beginning of a line, because examples for the command line
// contain it.
func ownWords(tree *cobra.Command, words []string) []string {
	for _, name := range strings.Fields(tree.CommandPath()) {
		if len(words) > 0 && words[0] == name {
			words = words[1:]
		}
	}
	return words
}
