package ctl

import (
	"slices"
	"strings"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoal-kv/shoal/internal/form"
)

// An empty word usually comes from a script's variable that is not set. If it meant the same as no word,
// `kv del --prefix a --keyspace "$TEAM"` would delete the keys outside of keyspaces. So all commands refuse
// empty flags and arguments, except for those below.
var (
	// mayBeEmptyFlags are the open ends of a range, the files that switch TLS on, and a restore's target.
	// A backup refuses an empty key file itself, because its service reports that to the scheduler.
	mayBeEmptyFlags = []string{"start", "end", "cacert", "cert", "key", "to-prefix", keyFileFlag}
	// mayBeEmptyArgs are names in the commands' usage lines. refuseEmptyValue checks the values of writes.
	mayBeEmptyArgs = []string{"START", "END", "VALUE", "OLD", "NEW", "COMMAND"}
)

const unsetVariable = "is empty, perhaps from a variable that is not set; nothing was done"

// refuseEmpty returns an error for an empty flag or argument.
func refuseEmpty(cmd *cobra.Command, args []string) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		selectsAll := cmd.Name() == "restore" && f.Name == "prefix" // as its help says; it overwrites no key
		if isEmpty(f.Value) && !slices.Contains(mayBeEmptyFlags, f.Name) && !selectsAll {
			err = errors.Errorf("--%s %s", f.Name, unsetVariable)
		}
	})
	names := slices.DeleteFunc(strings.Fields(cmd.Use)[1:], func(word string) bool { return word == "--" })
	for i, arg := range args {
		if arg != "" || len(names) == 0 {
			continue
		}
		name := strings.Trim(names[min(i, len(names)-1)], "[].…")
		// TiKV's clients can write the empty key, so there must be a way to read and delete it.
		readAs := cmd.Flags().Lookup("read-as")
		meant := name == "KEY" && readAs != nil && slices.Contains(form.Names, readAs.Value.String())
		if !slices.Contains(mayBeEmptyArgs, name) && !meant {
			return errors.Errorf("%s %s", name, unsetVariable)
		}
	}
	return err
}

// refuseEmptyValue returns an error if a command would write an empty value that --read-as does not confirm.
// Otherwise `make-config | shoal ctl kv put config -` would erase the value whenever make-config fails.
func (f *forms) refuseEmptyValue(value []byte) error {
	if len(value) > 0 || f.statesValues() {
		return nil
	}
	return errors.New("the value " + unsetVariable + ". To write an empty value, add --read-as text")
}

func isEmpty(v pflag.Value) bool {
	if list, ok := v.(pflag.SliceValue); ok {
		return len(list.GetSlice()) == 0 || slices.Contains(list.GetSlice(), "")
	}
	return v.Type() == "string" && v.String() == ""
}
