package pdapi

import (
	"os"

	"github.com/pingcap/errors"
	"github.com/spf13/pflag"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/rpc"
)

// securityFlags are the flags that name a tool's certificate files, with the environment variables that
// replace them.
var securityFlags = []struct {
	name, variable, usage string
	field                 func(*rpc.Files) *string
}{
	{
		"cacert", "SHOAL_CACERT", "`file` with the cluster's authority, for a cluster with TLS; also by SHOAL_CACERT",
		func(f *rpc.Files) *string { return &f.CA },
	},
	{
		"cert", "SHOAL_CERT", "`file` with your certificate; also by SHOAL_CERT",
		func(f *rpc.Files) *string { return &f.Cert },
	},
	{
		"key", "SHOAL_KEY", "`file` with the key of your certificate; also by SHOAL_KEY",
		func(f *rpc.Files) *string { return &f.Key },
	},
}

// SecurityFromEnvironment returns the files that the environment names.
func SecurityFromEnvironment() (files rpc.Files) {
	for _, f := range securityFlags {
		*f.field(&files) = os.Getenv(f.variable)
	}
	return files
}

// AddSecurityFlags adds --cacert, --cert and --key. Their defaults are the current values of files.
func AddSecurityFlags(flags *pflag.FlagSet, files *rpc.Files) {
	for _, f := range securityFlags {
		flags.StringVar(f.field(files), f.name, *f.field(files), f.usage)
	}
}

// IsSecurityFlag reports whether a flag names a certificate file.
func IsSecurityFlag(name string) bool {
	for _, f := range securityFlags {
		if f.name == name {
			return true
		}
	}
	return false
}

// load reads a tool's files, and names the flag at fault.
func load(files rpc.Files) (rpc.Security, error) {
	if err := files.Check("--cacert", "--cert", "--key"); err != nil {
		return rpc.Security{}, err
	}
	s, err := rpc.NewSecurity(files, zap.NewNop())
	return s, errors.Annotate(err, "certificates")
}
