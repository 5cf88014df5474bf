package ctl

import (
	"context"
	"fmt"
	"time"

	"github.com/docker/go-units"
	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/proto/registration"
)

// memberEncryption is the encryption of a store or a scheduler.
type memberEncryption struct {
	Store     uint64 `json:"store_id,omitempty"`
	Scheduler string `json:"scheduler,omitempty"`
	registration.Encryption
	// Percent is the share of the data that follows the member's settings.
	Percent int `json:"percent"`
	// Silent is set for a scheduler that does not answer, and for a store whose report may be outdated.
	Silent bool `json:"silent,omitempty"`
}

func storeEncryptionCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:   "encryption",
		Short: "Show how far the data of each store and scheduler is encrypted",
		Long: `Show the method and the master key of each store and scheduler, and how much of its data follows these settings.

After encryption is turned on or off, and after a change of the master key, a store rewrites its files in the background. Until
it shows 100 %, some files are in plaintext or under keys that the previous master key opens (retired). Stores report every
few seconds. The master key is shown by its fingerprint.`,
		Example: `  shoal ctl store encryption
  shoal ctl store encryption -o json`,
		Args: cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				members, err := encryptionOfMembers(ctx, pd)
				if err != nil {
					return err
				}
				return opts.print(cmd.OutOrStdout(), members, func(t table.Writer) { encryptionRows(t, members, pd.Now()) })
			})
		},
	}
}

func encryptionOfMembers(ctx context.Context, pd *pdapi.Client) (members []memberEncryption, err error) {
	stores, err := pd.Stores(ctx)
	if err != nil {
		return nil, err
	}
	schedulers, err := pd.Health(ctx)
	if err != nil {
		return nil, err
	}
	add := func(m memberEncryption, e *registration.Encryption) {
		if m.Encryption = (registration.Encryption{Method: registration.Plaintext, Counted: true}); e != nil {
			m.Encryption = *e
		}
		m.Percent = m.Encryption.Percent()
		members = append(members, m)
	}
	for _, s := range stores {
		state := s.Store.StateName
		add(memberEncryption{Store: s.Store.Id, Silent: state == "Disconnected" || state == "Down"}, s.Status.Encryption)
	}
	for _, s := range schedulers {
		if s.Health {
			add(memberEncryption{Scheduler: s.Name}, s.Encryption)
		} else {
			members = append(members, memberEncryption{Scheduler: s.Name, Silent: true})
		}
	}
	return members, nil
}

func encryptionRows(t table.Writer, members []memberEncryption, now time.Time) {
	head(t, "member", "method", "master key", "key age>", "done>", "plaintext>", "retired>", "valid>", "note")
	for _, m := range members {
		name, age, done := "scheduler "+form.Printable(m.Scheduler), "", ""
		if m.Store != 0 {
			name = fmt.Sprintf("store %d", m.Store)
		}
		if m.KeyCreated != 0 {
			age = brief(max(0, now.Sub(time.Unix(m.KeyCreated, 0))))
		}
		if m.MasterKey != "" {
			done = fmt.Sprintf("%d %%", m.Percent)
		}
		size := func(bytes uint64) string {
			if bytes == 0 {
				return ""
			}
			return units.BytesSize(float64(bytes))
		}
		t.AppendRow(table.Row{
			name, form.Printable(m.Method), form.Printable(m.MasterKey), age, done, size(m.Plaintext), size(m.Retired),
			size(m.Valid), m.note(),
		})
	}
}

func (m *memberEncryption) note() string {
	switch {
	case m.Silent:
		return "does not answer"
	case m.Problem != "":
		return "paused: see health"
	case m.Store == 0 && !m.Counted:
		return "waits: see health"
	case m.Residue:
		return "replace it: see health"
	}
	return ""
}
