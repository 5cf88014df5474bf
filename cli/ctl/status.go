package ctl

import (
	stderrors "errors"

	"github.com/spf13/cobra"
)

// A command that looks up one key ends like grep: with status 1 if the key is missing, and with 2 after any
// other failure. Otherwise a script would take a cluster that is down for one without the key.

// looksUp is the annotation of such a command.
const looksUp = "looks-up"

const lookupStatusHelp = "The exit status is 1 if the key does not exist, and 2 after any other failure."

// missingError means that the cluster has answered that a key does not exist, or that a condition on
// it does not hold.
type missingError struct{ error }

// statusError is an error with an exit status of its own.
type statusError struct {
	error
	status int
}

// ExitStatus returns the status of a process whose command has failed.
func ExitStatus(cmd *cobra.Command, err error) int {
	if own, ok := stderrors.AsType[statusError](err); ok {
		return own.status
	}
	if cmd != nil && cmd.Annotations[looksUp] != "" && !stderrors.As(err, new(missingError)) {
		return 2
	}
	return 1
}
