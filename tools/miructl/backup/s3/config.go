package s3

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/s3utils"
	"gopkg.in/ini.v1"
)

const (
	scheme          = "s3://"
	defaultEndpoint = "https://s3.amazonaws.com"
)

// Options say how to reach S3. An empty field is taken from the AWS environment variables, or else from the profile in
// the AWS config file.
type Options struct {
	// Endpoint is the URL of the server. The default is Amazon's.
	Endpoint string
	// Region is the bucket's region. If it is empty, the server is asked for it.
	Region string
	// CA is the path of a PEM file whose certificates replace the system's CAs.
	CA string
	// InstanceRole takes the credentials from the IAM role of this machine, container or pod. miructl contacts the
	// cloud's metadata service only if this option, MIRUVOR_S3_INSTANCE_ROLE or the profile's credential_source asks for it.
	InstanceRole bool
	// Timeout bounds the opening of a connection. A request also fails if no byte is transferred for 3*Timeout. The
	// default is 10 s.
	Timeout time.Duration
	// Patience is how long a failing request is retried. The default depends on the work that would be lost: see [patience].
	Patience time.Duration
	// Terminal, if set, learns that requests are waiting. Any goroutine may call it.
	Terminal interface {
		Warnf(format string, args ...any)
	}

	// transport replaces the network in tests.
	transport http.RoundTripper
}

func (o Options) warnf(format string, args ...any) {
	if o.Terminal != nil {
		o.Terminal.Warnf(format, args...)
	}
}

func (o Options) withDefaults(profile *ini.Section) Options {
	o.Endpoint = cmp.Or(o.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), profile.Key("endpoint_url").String(), defaultEndpoint)
	o.Region = cmp.Or(o.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), profile.Key("region").String())
	o.CA = cmp.Or(o.CA, os.Getenv("AWS_CA_BUNDLE"), profile.Key("ca_bundle").String())
	o.Timeout = cmp.Or(o.Timeout, 10*time.Second)
	return o
}

// Names reports whether the backup location is an S3 URL, such as s3://bucket/prefix.
func Names(location string) bool { return strings.HasPrefix(strings.ToLower(location), scheme) }

// Resolve checks an S3 location, and fills in the empty options from this machine's environment and AWS config file.
// The result can be passed to Open on another machine. Resolve looks for no credentials and contacts no server.
func Resolve(location string, o Options) (Options, error) {
	if _, _, err := parseLocation(location); err != nil {
		return o, err
	}
	profile, err := readProfile()
	if err != nil {
		return o, err
	}
	o = o.withDefaults(profile)
	if _, err := parseEndpoint(o.Endpoint); err != nil {
		return o, err
	}
	_, err = tlsConfig(o.CA)
	return o, err
}

// parseLocation returns the bucket, and a prefix that is empty or ends with a slash. Its errors
// do not repeat the location, into which a user may have put a secret.
func parseLocation(location string) (bucket, prefix string, err error) {
	bucket, prefix, _ = strings.Cut(location[len(scheme):], "/")
	if strings.ContainsAny(bucket, ":@") || strings.Contains(location, "?") || s3utils.CheckValidBucketName(bucket) != nil {
		return "", "", errors.New("write a location in S3 as s3://BUCKET/PREFIX, without credentials, host or query: the server goes into --s3-endpoint")
	}
	if prefix == "" {
		return bucket, "", nil
	}
	prefix = strings.TrimSuffix(prefix, "/")
	if slices.ContainsFunc(strings.Split(prefix, "/"), func(s string) bool { return s == "" || s == "." || s == ".." }) {
		return "", "", errors.New(`the prefix in S3 has "//", "." or "..", which servers treat differently: is a variable empty?`)
	}
	return bucket, prefix + "/", nil
}

// parseEndpoint parses the URL of a server, and assumes HTTPS if it has no scheme. Its error does not repeat the text,
// which may hold a secret.
func parseEndpoint(text string) (*url.URL, error) {
	if !strings.Contains(text, "://") {
		text = "https://" + text
	}
	u, err := url.Parse(strings.TrimSuffix(text, "/"))
	if err != nil || (u.Scheme != "https" && u.Scheme != "http") || u.Host == "" || u.User != nil || u.Path+u.RawQuery+u.Fragment != "" {
		return nil, errors.New("write the S3 endpoint as https://HOST[:PORT] or http://HOST[:PORT], without credentials or a bucket")
	}
	return u, nil
}

// wantsDualStack reports whether the user has asked for Amazon's dual-stack host names, which serve IPv4 and IPv6.
// The S3 library uses these names by default. miructl does not, because private DNS zones and lists of allowed hosts
// often lack them.
func wantsDualStack(endpoint *url.URL, profile *ini.Section) bool {
	setting := cmp.Or(os.Getenv("AWS_USE_DUALSTACK_ENDPOINT"), profile.Key("use_dualstack_endpoint").String())
	return strings.Contains(endpoint.Host, ".dualstack.") || strings.EqualFold(setting, "true")
}

func profileName() string { return cmp.Or(os.Getenv("AWS_PROFILE"), "default") }

// readProfile returns the settings of the selected AWS profile from the AWS config file. The result is empty if the
// file lacks that profile.
func readProfile() (*ini.Section, error) {
	config, err := readAWSFile("AWS_CONFIG_FILE", "config")
	if err != nil {
		return nil, err
	}
	if section, err := config.GetSection("profile " + profileName()); err == nil {
		return section, nil
	}
	return config.Section(profileName()), nil
}

// readAWSFile parses the file that an environment variable names, or else the file with this name in ~/.aws. A missing
// file counts as empty.
func readAWSFile(variable, name string) (*ini.File, error) {
	home, _ := os.UserHomeDir()
	path := os.Getenv(variable)
	if path == "" && home != "" {
		path = filepath.Join(home, ".aws", name)
	}
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	file, err := ini.LoadSources(ini.LoadOptions{AllowNestedValues: true}, text)
	if err != nil { // The parser's error is not passed on, because it quotes the line, which may hold a secret.
		return nil, fmt.Errorf("%s has a line that is neither [SECTION] nor NAME = VALUE", path)
	}
	return file, nil
}

func tlsConfig(caFile string) (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if caFile == "" {
		return config, nil
	}
	text, err := os.ReadFile(caFile)
	if err != nil {
		return nil, fmt.Errorf("the CA of S3: %w", err)
	}
	config.RootCAs = x509.NewCertPool()
	if !config.RootCAs.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("the CA of S3: %s holds no certificate in PEM form", caFile)
	}
	return config, nil
}
