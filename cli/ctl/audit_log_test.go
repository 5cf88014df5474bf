package ctl

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/audit"
	"github.com/shoal-kv/shoal/scheduler/api"
)

func TestTheAuditLogNamesRecordsThatAreGone(t *testing.T) {
	removal := "DELETE " + api.Prefix + "/members/name/{name}"
	var all trails
	all.add("scheduler s1", audit.Excerpt{Torn: 1, Records: []audit.Record{
		{Action: audit.Recover, Outcome: audit.Applied},
		{Action: removal, Outcome: audit.Rejected},
		{Action: removal, Outcome: audit.Applied},
		{Action: audit.Join, Outcome: audit.Applied},
	}}, nil)
	all.noteRemovals(all.Records)
	require.Len(t, all.Notes, 4)
	var out strings.Builder
	cmd := &cobra.Command{}
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	require.NoError(t, (&options{output: asTable}).showTrails(cmd, all, false), "a torn line fails nothing")
	require.Regexp(t, `cut off.*\n.*lost schedulers.*\n.*a scheduler was removed.*\n.*s1 joined`, out.String())
}
