package ctl

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/kv/config"
)

// storeConfigCommand shows and changes the settings of running stores, through their status servers.
func storeConfigCommand(opts *options) *cobra.Command {
	var only string
	cmd := &cobra.Command{
		Use:   "config [WORD]",
		Short: "Show and change the settings of running stores",
		Long: `Show and change the settings of running stores. WORD shows only keys that contain it.

A * marks values that are not the default. "set" changes the keys that are marked as changeable, on all stores or on the
one of --store; the others take a new configuration file and a restart.`,
		Example: `  shoal ctl store config
  shoal ctl store config raft-log-gc
  shoal ctl store config set raftstore.raft-log-gc-count-limit 50000
  shoal ctl store config set log.level debug --store 1
  shoal ctl store config reset log.level`,
		Args: cobra.MaximumNArgs(1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				found, err := settingsOf(ctx, pd, only)
				if err != nil {
					return err
				}
				shown := slices.DeleteFunc(found.list(), func(s shownSetting) bool {
					return !strings.Contains(s.Key, strings.Join(args, ""))
				})
				if len(shown) == 0 {
					return errors.Errorf("no key of the stores' configuration has %q in its name", args[0])
				}
				return opts.print(cmd.OutOrStdout(), shown, func(t table.Writer) { settingRows(t, shown, len(found.stores)) })
			})
		},
	}
	cmd.PersistentFlags().StringVar(&only, "store", "", "the `ID` of one store; all stores without it")
	change := func(use, short, example string, args int, value func(args []string) any) *cobra.Command {
		return &cobra.Command{
			Use: use, Short: short, Example: example, Args: cobra.ExactArgs(args),
			ValidArgsFunction: opts.complete(words(config.OnlineKeys()...)),
			RunE: func(cmd *cobra.Command, args []string) error {
				return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
					return opts.changeSetting(ctx, cmd, pd, only, args[0], value(args))
				})
			},
		}
	}
	cmd.AddCommand(
		change("set KEY VALUE", "Change one setting, at once and for later starts",
			"  shoal ctl store config set coprocessor.region-max-size 256MB\n"+
				"  shoal ctl store config set server.snap-io-max-bytes-per-sec 200MB --store 1",
			2, func(args []string) any { return args[1] }),
		change("reset KEY", "Return one setting to its value in the configuration file, as the store last read it",
			"  shoal ctl store config reset coprocessor.region-max-size", 1, func([]string) any { return nil }))
	return cmd
}

// storeSettings are the settings of stores, as text by key.
type storeSettings struct {
	servers statusServers
	stores  []uint64
	values  map[uint64]map[string]string
}

// settingsOf asks all stores, or one, for their settings. It fails if one of them does not answer.
func settingsOf(ctx context.Context, pd *pdapi.Client, only string) (*storeSettings, error) {
	servers, err := findStatusServers(ctx, pd)
	if err != nil {
		return nil, err
	}
	found := &storeSettings{servers: servers, values: make(map[uint64]map[string]string)}
	found.stores = slices.Sorted(maps.Keys(servers.addresses))
	if only != "" {
		id, err := idArgument(only)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(found.stores, id) {
			return nil, errors.Errorf("there is no store %d", id)
		}
		found.stores = []uint64{id}
	}
	for _, id := range found.stores {
		var text json.RawMessage
		if err := servers.call(ctx, http.MethodGet, id, "/config", &text); err != nil {
			return nil, errors.Annotate(err, "a store does not answer, and --store ID names one that does")
		}
		decoder, tree := json.NewDecoder(bytes.NewReader(text)), map[string]any{}
		decoder.UseNumber()
		if err := decoder.Decode(&tree); err != nil {
			return nil, errors.Annotatef(err, "store %d: /config", id)
		}
		values := make(map[string]string)
		for _, item := range config.Flatten(tree) {
			values[item.Key] = fmt.Sprint(item.Value)
		}
		found.values[id] = values
	}
	return found, nil
}

// shownSetting is a value of one key, with the stores that have it.
type shownSetting struct {
	Key        string   `json:"key"`
	Value      string   `json:"value"`
	Default    string   `json:"default"`
	Stores     []uint64 `json:"stores"`
	Changeable bool     `json:"changeable"`
}

func (s *storeSettings) list() (all []shownSetting) {
	usual := make(map[string]string)
	if items, err := config.Items(config.Default()); err == nil { // the defaults have no errors
		for _, item := range items {
			usual[item.Key] = fmt.Sprint(item.Value)
		}
	}
	keys := make(map[string]bool)
	for _, values := range s.values { // order-free: sorted below
		for key := range values {
			keys[key] = true
		}
	}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		first := len(all)
		for _, id := range s.stores {
			value, has := s.values[id][key]
			if !has {
				continue
			}
			at := slices.IndexFunc(all[first:], func(o shownSetting) bool { return o.Value == value })
			if at < 0 {
				at = len(all) - first
				all = append(all, shownSetting{Key: key, Value: value, Default: usual[key], Changeable: config.Online(key)})
			}
			all[first+at].Stores = append(all[first+at].Stores, id)
		}
	}
	return all
}

func settingRows(t table.Writer, settings []shownSetting, stores int) {
	head(t, "key", "value", "default", "changeable", "stores")
	for _, s := range settings {
		changeable, on := "", "all"
		if s.Changeable {
			changeable = "yes"
		}
		if s.Value != s.Default {
			s.Value += " *"
		}
		if len(s.Stores) < stores {
			on = listed(s.Stores)
		}
		t.AppendRow(table.Row{s.Key, s.Value, s.Default, changeable, on})
	}
}

func listed(ids []uint64) string {
	return strings.Trim(strings.ReplaceAll(fmt.Sprint(ids), " ", ", "), "[]")
}

// changeSetting changes a key on all stores, or on one. All of them must answer before the first is changed.
// It stops at the first store that refuses, because stores with the same configuration refuse the same
// values.
func (o *options) changeSetting(ctx context.Context, cmd *cobra.Command, pd *pdapi.Client, only, key string,
	value any,
) error {
	before, err := settingsOf(ctx, pd, only)
	if err != nil {
		return err
	}
	for i, id := range before.stores {
		if err := before.servers.send(ctx, http.MethodPost, id, "/config", map[string]any{key: value}, nil); err != nil {
			if i > 0 {
				err = errors.Annotatef(err, "%s is changed on store %s only", key, listed(before.stores[:i]))
			}
			return err
		}
	}
	after, err := settingsOf(ctx, pd, only)
	if err != nil {
		return errors.Annotatef(err, "%s is changed", key)
	}
	ofKey := func(s *storeSettings) []shownSetting {
		return slices.DeleteFunc(s.list(), func(s shownSetting) bool { return s.Key != key })
	}
	if o.output == asJSON {
		return o.print(cmd.OutOrStdout(), ofKey(after), nil)
	}
	texts := func(s *storeSettings) string {
		var all []string
		for _, setting := range ofKey(s) {
			all = append(all, setting.Value)
		}
		return strings.Join(all, ", ")
	}
	return o.say(cmd, "", "%s: %s -> %s on store %s", key, texts(before), texts(after), listed(after.stores))
}
