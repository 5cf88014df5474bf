package storage

import (
	"maps"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/minio/minio-go/v7/pkg/s3utils"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
)

// location is a parsed path or URL. The URLs are those of TiDB's BR. No error repeats the URL or the value of
// a parameter, because a user may have put a secret there.
type location struct {
	dir            string // if bucket is empty
	bucket, prefix string
	endpoint       *url.URL // nil for AWS
	pathStyle      *bool

	region, storageClass, sse, kmsKey, caPath, credentials string
}

// String returns the location without its parameters.
func (u *location) String() string {
	if u.bucket == "" {
		return u.dir
	}
	return strings.TrimSuffix("s3://"+u.bucket+"/"+u.prefix, "/")
}

const noSecrets = "other users can read a command line, so set AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and " +
	"AWS_SESSION_TOKEN instead"

func parseURL(name string) (location, error) {
	scheme, _, _ := strings.Cut(name, "://")
	switch err := files.CheckPath(name); {
	case name == "":
		return location{}, errors.New("the place of a backup is empty; it must be a path or a URL")
	case err == nil:
		return location{dir: name}, nil
	case scheme == "s3":
		return parseS3(name)
	case scheme != "local":
		return location{}, errors.Errorf("%s://… is no place for a backup; it must be a path, local:///PATH or s3://BUCKET/PREFIX", scheme)
	}
	u, err := url.Parse(name)
	if err != nil || u.Host != "" || u.User != nil || u.Path == "" || strings.ContainsAny(name, "?#") {
		return location{}, errors.New("a URL local:///PATH has three slashes and an absolute path, and no parameters")
	}
	return location{dir: u.Path}, nil
}

var errS3Form = errors.NewNoStackError("the URL must have the form s3://BUCKET/PREFIX?endpoint=https://HOST:PORT&region=REGION")

func parseS3(name string) (l location, err error) {
	u, err := url.Parse(name)
	switch {
	case err == nil && u.User != nil:
		return l, errors.New("the URL must not have a user: " + noSecrets)
	case err != nil || strings.Contains(name, "#") || u.Port() != "" || s3utils.CheckValidBucketName(u.Host) != nil:
		return l, errS3Form
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil || strings.ContainsAny(u.Path, "@&") { // with a slash in a secret, or without "?", a secret is in the path
		return l, errS3Form
	}
	l.bucket = u.Host
	if path := strings.Trim(u.Path, "/"); path != "" {
		if slices.ContainsFunc(strings.Split(path, "/"), func(s string) bool { return s == "" || s == "." || s == ".." }) {
			return l, errors.New(`the prefix in the URL must not have "//", "." or ".." in it`)
		}
		l.prefix = path + "/"
	}
	for _, parameter := range slices.Sorted(maps.Keys(query)) {
		if err := l.set(strings.ToLower(strings.ReplaceAll(parameter, "_", "-")), query[parameter]); err != nil {
			return l, err
		}
	}
	if name, value := configuredEndpoint("S3"); l.endpoint == nil && value != "" {
		if err := l.setEndpoint(name, value); err != nil {
			return l, err
		}
	}
	return l, l.check()
}

// configuredEndpoint returns the variable in which AWS's own tools find the endpoint of a service, and its
// value. To ignore it would send rows or a token to AWS that are meant for another server.
func configuredEndpoint(service string) (name, value string) {
	if strings.EqualFold(os.Getenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"), "true") {
		return "", ""
	}
	name = "AWS_ENDPOINT_URL_" + service
	if os.Getenv(name) == "" {
		name = "AWS_ENDPOINT_URL"
	}
	return name, os.Getenv(name)
}

func (u *location) setEndpoint(source, value string) error {
	e, err := url.Parse(value)
	if err != nil || e.Host == "" || e.Scheme != "http" && e.Scheme != "https" ||
		strings.TrimSuffix(value, "/") != e.Scheme+"://"+e.Host {
		return errors.New(source + " must have the form https://HOST:PORT or http://HOST:PORT")
	}
	u.endpoint = e
	return nil
}

// wordLike matches the name of a parameter that an error may repeat.
var wordLike = regexp.MustCompile(`^[a-z-]{1,24}$`)

func (u *location) set(parameter string, values []string) error {
	value := values[0]
	texts := map[string]*string{
		"region": &u.region, "storage-class": &u.storageClass, "sse": &u.sse, "sse-kms-key-id": &u.kmsKey,
		"ca-path": &u.caPath, "credentials": &u.credentials,
	}
	switch {
	case parameter == "access-key" || parameter == "secret-access-key" || parameter == "session-token":
		return errors.Errorf("the URL must not have the parameter %s: %s", parameter, noSecrets)
	case parameter == "endpoint":
		if err := u.setEndpoint("the parameter endpoint", value); err != nil {
			return err
		}
	case parameter == "force-path-style":
		force, err := strconv.ParseBool(value)
		if err != nil {
			return errors.New("the parameter force-path-style must be true or false")
		}
		u.pathStyle = &force
	case texts[parameter] != nil:
		*texts[parameter] = value
	default:
		if !wordLike.MatchString(parameter) {
			parameter = "…"
		}
		return errors.Errorf("the URL has the unknown parameter %s; there are endpoint, force-path-style, %s", parameter,
			strings.Join(slices.Sorted(maps.Keys(texts)), ", "))
	}
	if len(values) > 1 {
		return errors.Errorf("the URL has the parameter %s twice", parameter)
	}
	return nil
}

// The values of the parameter sse.
const sseS3, sseKMS = "AES256", "aws:kms"

func (u *location) check() error {
	switch {
	case u.credentials != "" && u.credentials != fromInstance:
		return errors.New("the parameter credentials can only be " + fromInstance)
	case u.sse != "" && u.sse != sseS3 && u.sse != sseKMS:
		return errors.Errorf("the parameter sse must be %s or %s", sseS3, sseKMS)
	case u.kmsKey != "" && u.sse != sseKMS:
		return errors.New("the parameter sse-kms-key-id needs sse=" + sseKMS)
	}
	return nil
}
