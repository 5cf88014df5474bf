package main

import (
	"strings"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoal-kv/shoal/internal/files"
)

// understandsURL is the annotation of a flag whose command reads URLs itself.
const understandsURL = "url"

// refuseURLs returns an error for a URL in a flag or an argument that names a file or a directory.
func refuseURLs(cmd *cobra.Command, args []string) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		value, _ := pflag.UnquoteUsage(f)
		if err == nil && (value == "file" || value == "directory") && f.Annotations[understandsURL] == nil {
			err = errors.Annotate(files.CheckPath(f.Value.String()), "--"+f.Name)
		}
	})
	if _, usage, _ := strings.Cut(cmd.Use, " "); err == nil && len(args) > 0 && strings.Trim(usage, "[]") == "FILE" {
		err = files.CheckPath(args[0])
	}
	return err
}
