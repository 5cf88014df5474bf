package storage

import (
	"cmp"
	stderrors "errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
)

// The library's Chain is not used. It hides the errors of its providers and ends as an anonymous client, and
// its provider for roles asks the metadata address of a cloud when nothing else is set.

// fromInstance is the value of the parameter credentials that allows requests to the metadata service of the
// machine or the container.
const fromInstance = "instance"

// credentialsTimeout limits a request for credentials, which takes no context.
const credentialsTimeout = 10 * time.Second

// provider is the only source of a bucket's credentials. The library asks it again when they expire.
type provider struct {
	credentials.Provider
	source string
	// last are the latest credentials, which no error may contain.
	last atomic.Pointer[credentials.Value]
}

// findCredentials returns the first source of credentials that is configured. It sends no request.
func findCredentials(u *location, region string, transport *http.Transport) (*provider, error) {
	env := os.Getenv
	tokenFile := env("AWS_WEB_IDENTITY_TOKEN_FILE")
	switch {
	case u.credentials == fromInstance:
		direct := transport.Clone()
		direct.Proxy = nil // a proxy would answer with the role of its own machine
		role := &credentials.IAM{Client: &http.Client{Transport: direct, Timeout: credentialsTimeout}}
		if tokenFile+env("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")+env("AWS_CONTAINER_CREDENTIALS_FULL_URI") == "" {
			role.Endpoint = strings.TrimSuffix(env("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/")
		}
		return &provider{Provider: role, source: "the metadata service"}, nil
	case env("AWS_ACCESS_KEY_ID") != "" && env("AWS_SECRET_ACCESS_KEY") == "":
		return nil, errors.New("AWS_ACCESS_KEY_ID is set, and AWS_SECRET_ACCESS_KEY is not")
	case env("AWS_ACCESS_KEY_ID") != "":
		return &provider{Provider: new(credentials.EnvAWS), source: "AWS_ACCESS_KEY_ID"}, nil
	case tokenFile != "":
		_, endpoint := configuredEndpoint("STS")
		return &provider{source: "AWS_WEB_IDENTITY_TOKEN_FILE", Provider: &credentials.STSWebIdentity{
			Client:  &http.Client{Transport: transport, Timeout: credentialsTimeout},
			RoleARN: env("AWS_ROLE_ARN"), STSEndpoint: cmp.Or(endpoint, tokenService(region)),
			GetWebIDTokenExpiry: func() (*credentials.WebIdentityToken, error) {
				token, err := files.ReadText(tokenFile)
				return &credentials.WebIdentityToken{Token: strings.TrimSpace(string(token))}, err
			},
		}}, nil
	}
	shared := new(credentials.FileAWSCredentials)
	p := &provider{Provider: shared, source: "the shared file"}
	if _, err := p.RetrieveWithCredContext(nil); err != nil {
		return nil, errors.Errorf("there are no credentials for %s: AWS_ACCESS_KEY_ID and AWS_WEB_IDENTITY_TOKEN_FILE are not set, "+
			"and %s has no keys in the profile %q. The role of this machine or container is used only with credentials=%s in the URL",
			u, cmp.Or(shared.Filename, "~/.aws/credentials"), cmp.Or(shared.Profile, "default"), fromInstance)
	}
	return p, nil
}

// tokenService returns the address of AWS's STS for a region.
func tokenService(region string) string {
	switch {
	case region == "":
		return credentials.DefaultSTSRoleEndpoint
	case strings.HasPrefix(region, "cn-"):
		return "https://sts." + region + ".amazonaws.com.cn"
	}
	return "https://sts." + region + ".amazonaws.com"
}

// credentialsError means that the source has given no credentials.
type credentialsError struct {
	text      string
	temporary bool
}

func (e *credentialsError) Error() string { return e.text }

// RetrieveWithCredContext implements credentials.Provider. It never returns anonymous credentials. Its error
// omits texts that may quote a token or a line of the shared file.
func (p *provider) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	v, err := p.Provider.RetrieveWithCredContext(cc)
	if err == nil && v.AccessKeyID != "" && v.SecretAccessKey != "" {
		p.last.Store(&v)
		return v, nil
	}
	failed := &credentialsError{text: p.source + " gives no credentials"}
	var network *url.Error
	var file *fs.PathError
	var refused credentials.ErrorResponse
	switch {
	case stderrors.As(err, &network):
		failed.text, failed.temporary = fmt.Sprintf("%s: %v", failed.text, network.Err), true
	case stderrors.As(err, &file):
		failed.text += ": " + file.Error()
	case stderrors.As(err, &refused) && codeLike.MatchString(refused.STSError.Code):
		failed.text += ": " + refused.STSError.Code
	}
	failed.temporary = failed.temporary || p.last.Load() != nil // the source has worked before
	return credentials.Value{}, failed
}

// hide removes the credentials from a text.
func (p *provider) hide(text string) string {
	if v := p.last.Load(); v != nil {
		for _, secret := range []string{v.SessionToken, v.SecretAccessKey, v.AccessKeyID} {
			if secret != "" {
				text = strings.ReplaceAll(text, secret, "…")
			}
		}
	}
	return text
}
