package ctl

import (
	"strings"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/keyrange"
)

// forms are the encodings of keys and values: one for arguments and flags, and one for answers.
type forms struct {
	in, out form.KeyForm
	// owner is the command that has the flags. It prints the warnings about words.
	owner *cobra.Command
}

const formNames = "auto, tuple, escaped, hex, base64 or text"

// flags adds the flags for the forms to a command.
func (f *forms) flags(cmd *cobra.Command) {
	*f = forms{in: form.Auto, out: form.Auto, owner: cmd}
	cmd.PersistentFlags().Var(&f.in, "read-as", "how keys and values are written in arguments: "+formNames)
	cmd.PersistentFlags().Var(&f.out, "show-as", "how keys and values are written in answers: "+formNames)
}

// showNoTuples makes a command's --show-as a form that programs can decode. JSON names that form in its field
// "encoding".
func showNoTuples(cmd *cobra.Command) {
	if flag := cmd.Flags().Lookup("show-as"); flag != nil {
		out := flag.Value.(*form.KeyForm)
		*out = form.KeyForm(out.Plain())
	}
}

// parse reads keys of the command line.
func (f *forms) parse(words []string) ([][]byte, error) {
	var keys [][]byte
	for _, word := range words {
		key, err := f.in.Parse(f.doubted(word))
		if err != nil {
			return nil, errors.Annotatef(err, "--read-as is %s", f.in)
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// parseFlag reads the key in a flag.
func (f *forms) parseFlag(name, word string) ([]byte, error) {
	key, err := f.in.Parse(f.doubted(word))
	return key, errors.Annotatef(err, "--%s (--read-as is %s)", name, f.in)
}

// parsePrefix returns the range of the keys that --prefix selects.
func (f *forms) parsePrefix(word string) (keyrange.Range, error) {
	r, err := f.in.ParsePrefix(f.doubted(word))
	return r, errors.Annotatef(err, "--prefix (--read-as is %s)", f.in)
}

// doubted returns a word, after a warning if it probably names another key than the user means. An error
// would stop the scripts that do mean this key.
func (f *forms) doubted(word string) string {
	if doubt := f.in.Doubt(word); doubt != "" {
		warnOf(f.owner, "'"+form.Printable(form.Shorten(word))+"' "+doubt)
	}
	return word
}

// parseValue reads a value of the command line. It refuses a backslash unless --read-as says what it means.
// In JSON or a Windows path it stands for itself, and in a value that a command has printed it begins an
// escape. Either guess would silently change the other kind of value.
func (f *forms) parseValue(word string) ([]byte, error) {
	if strings.Contains(word, `\`) && !f.statesValues() {
		return nil, errors.Errorf("the value '%s' has a backslash: add --read-as text to take it byte for byte, "+
			`or --read-as escaped to read \n, \xNN and \\ as escapes`, form.Printable(form.Shorten(word)))
	}
	value, err := f.in.Plain().Parse(word)
	return value, errors.Annotatef(err, "--read-as is %s", f.in)
}

// statesValues reports whether --read-as names the form of values. The forms auto and tuple are about keys.
func (f *forms) statesValues() bool { return form.KeyForm(f.in.Plain()) == f.in }
