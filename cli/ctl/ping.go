package ctl

import (
	"cmp"
	"context"
	"os"
	"strings"

	"github.com/BurntSushi/toml"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/rpc"
)

// pingCommand reports whether a process serves. Containers use it as their health check, because their image
// has no other program.
func pingCommand(opts *options) *cobra.Command {
	config := os.Getenv(configVariable)
	var caughtUp bool
	cmd := &cobra.Command{
		Use:   "ping [HOST:PORT,...]",
		Short: "Ask a scheduler or a store whether it serves",
		Long: `Ask a scheduler or a store whether it serves, at the address where clients reach it; without one, the scheduler.

Of several addresses, one that serves is enough, as everywhere. The exit code is 1 if none does.

With --config the command uses the certificate of the scheduler or store itself,
which need not be valid for the address.

With --caught-up a store must also have caught up since its start: its replicas have
all data, and those of an earlier store at its address are rebuilt. This is the
readiness probe for Kubernetes.`,
		Example: `  shoal ctl ping
  shoal ctl ping 127.0.0.1:20160
  shoal ctl ping 127.0.0.1:20160 --config /etc/shoal/store.toml`,
		Args: cobra.MaximumNArgs(1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			addresses := opts.pd
			if len(args) > 0 {
				addresses = args[0]
			}
			ctx, cancel := opts.context(cmd)
			defer cancel()
			service, state := "", "serves"
			if caughtUp {
				service, state = registration.CaughtUpService, "has caught up"
			}
			serving, err := opts.ping(ctx, strings.Split(addresses, ","), service, config)
			if err != nil {
				return err
			}
			return opts.say(cmd, serving, "%s %s", serving, state)
		},
	}
	cmd.Flags().StringVar(&config, "config", config,
		"configuration `file` of the scheduler or store, which names its certificate; also by "+configVariable)
	cmd.Flags().BoolVar(&caughtUp, "caught-up", false, "ask a store whether it has caught up since its start")
	return cmd
}

// configVariable is an environment variable that replaces --config.
const configVariable = "SHOAL_CONFIG"

// ping returns the first address that serves. config may name the configuration of the servers.
func (o *options) ping(ctx context.Context, addresses []string, service, config string) (string, error) {
	files := o.files
	dial := dialer(dialPlainly)
	if config != "" {
		var err error
		if files, err = certificateIn(config); err != nil {
			return "", err
		}
		dial = rpc.DialOwn
	}
	pd, err := pdapi.NewSecure(o.pd, files)
	if err != nil {
		return "", err
	}
	type answer struct {
		from string
		err  error
	}
	answers := make(chan answer, len(addresses))
	for _, address := range addresses {
		go func() { answers <- answer{address, serves(ctx, address, service, dial, pd.Security())} }()
	}
	var refusals []string
	for range addresses {
		a := <-answers
		if a.err == nil {
			return a.from, nil
		}
		refusals = append(refusals, a.err.Error())
	}
	return "", errors.New(strings.Join(refusals, "; "))
}

// certificateIn returns the certificate files that the configuration of a scheduler or a store names. The two
// have different keys for the authority's file.
func certificateIn(config string) (rpc.Files, error) {
	var c struct {
		Security struct {
			OfStore     string `toml:"ca-path"`
			OfScheduler string `toml:"cacert-path"`
			Cert        string `toml:"cert-path"`
			Key         string `toml:"key-path"`
		} `toml:"security"`
	}
	_, err := toml.DecodeFile(config, &c)
	s := c.Security
	return rpc.Files{CA: cmp.Or(s.OfStore, s.OfScheduler), Cert: s.Cert, Key: s.Key}, errors.Annotate(err, config)
}

// dialer is rpc.DialOwn, or rpc.Dial without options.
type dialer func(address string, security rpc.Security) (*grpc.ClientConn, error)

func dialPlainly(address string, s rpc.Security) (*grpc.ClientConn, error) {
	return rpc.Dial(address, s)
}

// serves returns an error unless a service of gRPC's health protocol serves; "" is the whole process.
func serves(ctx context.Context, address, service string, dial dialer, security rpc.Security) error {
	conn, err := dial(address, security)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	var trailer metadata.MD
	answer, err := grpc_health_v1.NewHealthClient(conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{Service: service},
		grpc.Trailer(&trailer))
	if missing := trailer.Get(registration.MissingTrailer); len(missing) > 0 {
		return errors.Errorf("%s has not caught up: %s", address, missing[0])
	}
	if status.Code(err) == codes.NotFound {
		return errors.Errorf("%s does not know --caught-up: it is no store", address)
	}
	if err != nil {
		return errors.Annotate(err, address)
	}
	if state := answer.GetStatus(); state != grpc_health_v1.HealthCheckResponse_SERVING {
		return errors.Errorf("%s answers that it is %s", address, state)
	}
	return nil
}
