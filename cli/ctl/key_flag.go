package ctl

import (
	"os"

	"github.com/spf13/cobra"
)

// keysFlag is --at, the users' keys that a command is about.
//
// Releases up to 0.3.0 called this flag --key, and scripts may still do so. But --key is also the key file of
// the certificate, in every command. So --key keeps the meaning of --at here, unless the command line has
// --cert and the value names a file.
type keysFlag struct {
	at  []string
	old ambiguousKeys
}

// add adds both flags. many allows several keys.
func (k *keysFlag) add(cmd *cobra.Command, usage string, many bool) {
	cmd.Flags().StringArrayVar(&k.at, "at", nil, usage)
	if k.old.kind = "string"; many {
		k.old.kind = "stringArray"
	}
	cmd.Flags().Var(&k.old, "key", "file with the `key` of --cert; any other value means --at")
}

// parse returns the users' keys, and sets the certificate's key if --key names it.
func (k *keysFlag) parse(cmd *cobra.Command, o *options, f *forms) (keys [][]byte, err error) {
	var words []string
	wantsFile := cmd.Flags().Changed("cert")
	for _, word := range k.old.words {
		if wantsFile && isFile(word) {
			o.files.Key, wantsFile = word, false
		} else {
			words = append(words, word)
		}
	}
	for _, word := range append(words, k.at...) {
		key, err := f.parseFlag("at", word)
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// lastKey returns the key that counts for a command that takes one; nil if there is none.
func lastKey(keys [][]byte) []byte {
	if len(keys) == 0 {
		return nil
	}
	return keys[len(keys)-1]
}

func isFile(name string) bool {
	info, err := os.Stat(name)
	return err == nil && !info.IsDir()
}

// ambiguousKeys collects the values of --key.
type ambiguousKeys struct {
	words []string
	kind  string
}

// String, Set and Type implement pflag.Value.
func (a *ambiguousKeys) String() string { return "" }

// Set adds a value.
func (a *ambiguousKeys) Set(word string) error {
	a.words = append(a.words, word)
	return nil
}

// Type is the type that the flag had in the releases.
func (a *ambiguousKeys) Type() string { return a.kind }
