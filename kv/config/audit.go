package config

// Audit configures the audit trail, which is in the directory audit of the data directory.
type Audit struct {
	// Required refuses an administrative change whose record cannot be written. Otherwise the change proceeds,
	// because the repair of a full disk may need it, and the log and `shoal ctl health` report the failure.
	Required bool `toml:"required"`
}
