package main

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestServicesRefuseEmptyFlags(t *testing.T) {
	for service, flags := range map[string][]string{
		"store": {"master-key", "data-dir"}, "scheduler": {"master-key", "data-dir"},
		"spool": {"master-key", "data-dir", "keyspace"}, "http": nil,
	} {
		for _, flag := range append(flags, "config", "cacert", "cert", "key") {
			root := command()
			root.SetOut(io.Discard)
			root.SetErr(io.Discard)
			root.SetArgs([]string{service, "--config-check", "--" + flag, ""})
			require.ErrorContains(t, root.Execute(), "--"+flag+" is empty", service)
		}
	}
}
