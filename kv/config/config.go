// Package config (internal) defines a store's configuration file: TOML with kebab-case keys, and one small
// struct for each part of the store.
//
// The order is always the same. Default returns the default values. Decode reads a file over them, and the
// command line sets its flags over that. Validate adds the values that follow from others, and then checks
// everything once, so that no part of the store has to check again. An error for an unknown key names the
// key. An error for a value out of bounds names the key, the value and the bound. All errors are returned
// together.
//
// Sizes are written "96MB" or "8MiB". As in TiKV, both units are powers of 1024. Durations are written "10s".
package config

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/BurntSushi/toml"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/log"
)

// Config is the whole configuration of a store.
type Config struct {
	// MemoryUsageLimit is the memory that the store tries not to exceed: near it, requests are refused as busy.
	// 0 means three quarters of the machine's or the container's memory. GOMEMLIMIT in the environment takes
	// precedence.
	MemoryUsageLimit Size `toml:"memory-usage-limit"`

	// SlowLogThreshold is the least duration of the requests that are logged, with the parts of their time. 0
	// means that none is logged.
	SlowLogThreshold Duration `toml:"slow-log-threshold"`

	Log       log.Config `toml:"log"`
	Server    Server     `toml:"server"`
	Storage   Storage    `toml:"storage"`
	PD        PD         `toml:"pd"`
	Raftstore Raftstore  `toml:"raftstore"`
	// Coprocessor and Split determine when regions are split.
	Coprocessor Coprocessor `toml:"coprocessor"`
	Split       Split       `toml:"split"`
	CDC         CDC         `toml:"cdc"`
	Security    Security    `toml:"security"`
	Audit       Audit       `toml:"audit"`

	PessimisticTxn PessimisticTxn `toml:"pessimistic-txn"`

	withoutEffect []string
}

// Default returns the configuration for a store that has a machine for itself.
func Default() *Config {
	return &Config{
		SlowLogThreshold: Duration{time.Second},

		Log:         log.Default(),
		Server:      defaultServer(),
		Storage:     defaultStorage(),
		PD:          PD{Endpoints: []string{"127.0.0.1:2379"}},
		Raftstore:   defaultRaftstore(),
		Coprocessor: defaultCoprocessor(),
		Split:       defaultSplit(),
		CDC:         defaultCDC(),
		Security: Security{
			CertAllowedCN: []string{}, MemberNames: []string{}, AllowedHosts: []string{}, RedactInfoLog: log.HideData,
			CertName:   []string{"cn"},
			Encryption: encryption.Default(),
		},
	}
}

// NewTestConfig returns Default with shorter times for tests: elections take a few tenths of a second, and
// logs are compacted early.
func NewTestConfig() *Config {
	c := Default()
	c.Raftstore.quicken()
	c.Server.GracefulShutdownTimeout = Duration{5 * time.Second}
	return c
}

// Load reads a TOML file over c. What the file does not mention keeps its value.
func (c *Config) Load(file string) error { return Load(c, file) }

// Load reads a TOML file over the configuration of any process.
func Load(cfg any, file string) error {
	text, err := files.ReadText(file)
	if err != nil {
		return errors.Annotate(err, "configuration")
	}
	if own, ok := cfg.(interface{ Decode(text string) error }); ok { // it accepts the keys of TiKV or PD too
		err = own.Decode(string(text))
	} else {
		_, err = Decode(string(text), cfg, "")
	}
	return errors.Annotatef(err, "configuration file %s", file)
}

// Decode reads TOML over c, and refuses keys that neither c nor TiKV has.
func (c *Config) Decode(text string) (err error) {
	c.withoutEffect, err = Decode(text, c, OnlyTiKV)
	if err == nil {
		c.withoutEffect, err = DecodeOldLog(text, &c.Log, c.withoutEffect)
	}
	keys, _ := toml.Decode(text, &struct{}{}) // err has its error already
	c.Split.applyOptOut(func(key string) bool { return keys.IsDefined("split", key) })
	if e := c.Storage.Engine; e == "raft-kv" || e == "partitioned-raft-kv" { // TiKV's engines
		c.Storage.Engine = EnginePebble
		c.withoutEffect = append(c.withoutEffect, "storage.engine")
	}
	return err
}

// WithoutEffect returns the warning about keys of the file that have no effect, or "" if there are none.
func (c *Config) WithoutEffect() string { return WithoutEffect(c.withoutEffect) }

// Validate adds the values that follow from others, such as the advertised addresses. Then it returns an
// error that names everything that is wrong.
func (c *Config) Validate() error {
	c.Server.complete()
	p := &Problems{}
	durationBetween(p, "slow-log-threshold", c.SlowLogThreshold, Duration{}, Duration{24 * time.Hour})
	p.Add(c.Log.Validate())
	p.Add(c.checkMemory())
	c.Server.validate(p)
	c.Storage.validate(p)
	c.PD.validate(p, c.Security.Files().Enabled())
	c.Raftstore.validate(p)
	c.Coprocessor.validate(p)
	c.validateLogLimits(p)
	c.Split.validate(p)
	c.CDC.validate(p)
	c.Security.validate(p)
	p.Add(c.Security.Encryption.Validate(c.Storage.DataDir))
	if c.Security.Encryption.On() && c.Storage.Engine != EnginePebble {
		p.Addf("security.encryption is on, and storage.engine is %q; only pebble is encrypted", c.Storage.Engine)
	}
	return p.Err()
}

// TOML writes the configuration as a file that Load reads back.
func (c *Config) TOML() (string, error) { return TOML(c) }

// TOML writes any configuration in that form.
func TOML(v any) (string, error) {
	var out bytes.Buffer
	enc := toml.NewEncoder(&out)
	enc.Indent = ""
	if err := enc.Encode(v); err != nil {
		return "", errors.WithStack(err)
	}
	return out.String(), nil
}

// Tree returns a configuration as nested maps under its TOML keys, as the status server shows it. It hides
// the arguments of commands that print master keys, which may be secrets.
func Tree(v any) (map[string]any, error) {
	text, err := TOML(v)
	if err != nil {
		return nil, err
	}
	tree := map[string]any{}
	if _, err := toml.Decode(text, &tree); err != nil {
		return nil, errors.WithStack(err)
	}
	hideArguments(tree)
	return tree, nil
}

func hideArguments(tree map[string]any) {
	for name, value := range tree { // order-free: each table by itself
		table, _ := value.(map[string]any)
		if command, _ := table["command"].([]any); strings.HasSuffix(name, "master-key") {
			for i := 1; i < len(command); i++ {
				command[i] = "?"
			}
		}
		hideArguments(table)
	}
}

// Item is one value under its full key, such as raftstore.prevote.
type Item struct {
	Key   string
	Value any
}

// Items lists every value of a configuration, sorted by key.
func Items(v any) ([]Item, error) {
	tree, err := Tree(v)
	if err != nil {
		return nil, err
	}
	return Flatten(tree), nil
}

// Flatten lists every value of a tree, sorted by key.
func Flatten(tree map[string]any) []Item {
	items := flatten("", tree, nil)
	slices.SortFunc(items, func(a, b Item) int { return strings.Compare(a.Key, b.Key) })
	return items
}

// Differences lists the values of v that differ from those of base, as key=value, separated by spaces, for
// the log. It omits an advertised address that is also the address on which the store listens.
func Differences(v, base any) (string, error) {
	items, err := Items(v)
	if err != nil {
		return "", err
	}
	usual, err := Items(base)
	if err != nil {
		return "", err
	}
	here, there := valuesByKey(items), valuesByKey(usual)
	var different []string
	for _, item := range items {
		value := here[item.Key]
		listened := strings.Replace(item.Key, "advertise-", "", 1)
		if value != there[item.Key] && (listened == item.Key || value != here[listened]) {
			different = append(different, item.Key+"="+value)
		}
	}
	return strings.Join(different, " "), nil
}

func valuesByKey(items []Item) map[string]string {
	values := map[string]string{}
	for _, item := range items {
		values[item.Key] = fmt.Sprint(item.Value)
	}
	return values
}

func flatten(prefix string, tree map[string]any, items []Item) []Item {
	for key, value := range tree {
		if sub, ok := value.(map[string]any); ok && len(sub) > 0 {
			items = flatten(prefix+key+".", sub, items)
		} else {
			items = append(items, Item{prefix + key, value})
		}
	}
	return items
}
