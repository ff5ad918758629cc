package s3

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/miruvor/miruvor/internal/net/dial"
)

const (
	scheme          = "s3://"
	defaultEndpoint = "https://s3.amazonaws.com"
	// addressingVariable applies to all commands in a pod, unlike a flag. Amazon has no such variable.
	addressingVariable = "MIRUVOR_S3_ADDRESSING"
)

// Options say how to reach S3. An empty field is taken from the AWS environment variables, or else from the AWS profile.
type Options struct {
	// Endpoint is the URL of the server. The default is Amazon's.
	Endpoint string
	// Region is the bucket's region. If it is empty, the server is asked for it.
	Region string
	// Addressing says where a request names the bucket: "path", or "virtual" for the host name. The default "auto" chooses
	// the host name at Amazon, Google and Alibaba.
	Addressing string
	// CA is the path of a PEM file whose certificates replace the system's CAs.
	CA string
	// InstanceRole takes the credentials from the IAM role of this machine, container or pod. miructl contacts the
	// cloud's metadata service only if this option, MIRUVOR_S3_INSTANCE_ROLE or the profile's credential_source asks for it.
	InstanceRole bool
	// Timeout bounds the opening of a connection. A request also fails if no byte is transferred for 3*Timeout, or for
	// longer in a slow [lane]. The default is 10 s.
	Timeout time.Duration
	// Patience is how long a failing request is retried. The default depends on the work that would be lost: see [patience].
	Patience time.Duration
	// Terminal, if set, learns that requests are waiting. Any goroutine may call it.
	Terminal interface {
		Warnf(format string, args ...any)
	}
	// Dial, if set, opens the connections in place of TCP. The simulator uses it.
	Dial dial.Func

	// dualStack asks for Amazon's host names that serve IPv4 and IPv6. The S3 library uses these names by default. miructl
	// does not, because private DNS zones and lists of allowed hosts often lack them.
	dualStack bool
	// transport replaces the network in tests.
	transport http.RoundTripper
}

func (o Options) warnf(format string, args ...any) {
	if o.Terminal != nil {
		o.Terminal.Warnf(format, args...)
	}
}

// withDefaults fills in the empty options. It warns of each setting that it cannot follow.
func (o Options) withDefaults(files awsFiles) Options {
	profile := files.profile()
	if files.skipped != nil {
		o.warnf("%v", files.skipped)
	}
	if profile == nil && profileName() != "default" {
		o.warnf("the AWS files have no profile %s: check AWS_PROFILE and AWS_DEFAULT_PROFILE", profileName())
	}
	o.Region = cmp.Or(o.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), profile["region"])
	o.CA = cmp.Or(o.CA, os.Getenv("AWS_CA_BUNDLE"), profile["ca_bundle"])
	o.Timeout = cmp.Or(o.Timeout, 10*time.Second)
	o.dualStack = isTrue(os.Getenv("AWS_USE_DUALSTACK_ENDPOINT"), profile["s3.use_dualstack_endpoint"], profile["use_dualstack_endpoint"])
	if o.Endpoint == "" {
		o.Endpoint = cmp.Or(o.configuredEndpoint(files), o.amazonEndpoint(profile))
	}
	style := profile["s3.addressing_style"]
	if !isAddressing(style) {
		o.warnf("the addressing_style of the AWS profile %s is ignored: choose auto, path or virtual", profileName())
		style = ""
	}
	o.Addressing = cmp.Or(o.Addressing, os.Getenv(addressingVariable), style)
	return o
}

// configuredEndpoint returns the endpoint that the environment or the profile names, in Amazon's order of precedence.
func (o Options) configuredEndpoint(files awsFiles) string {
	profile := files.profile()
	if isTrue(os.Getenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"), profile["ignore_configured_endpoint_urls"]) {
		return ""
	}
	services := files.sections["services "+profile["services"]]
	if services == nil && profile["services"] != "" {
		o.warnf("the AWS config file lacks [services %s], which the profile %s names", profile["services"], profileName())
	}
	return cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), services["s3.endpoint_url"], profile["endpoint_url"])
}

// amazonEndpoint returns the default endpoint, to which the S3 library adds the region. It leaves a FIPS endpoint as it is.
func (o Options) amazonEndpoint(profile section) string {
	if o.Region == "" || !isTrue(os.Getenv("AWS_USE_FIPS_ENDPOINT"), profile["use_fips_endpoint"]) {
		return defaultEndpoint
	}
	if o.dualStack {
		return "https://s3-fips.dualstack." + o.Region + ".amazonaws.com"
	}
	return "https://s3-fips." + o.Region + ".amazonaws.com"
}

// isTrue evaluates the first setting that is not empty.
func isTrue(settings ...string) bool { return strings.EqualFold(cmp.Or(settings...), "true") }

func isAddressing(style string) bool {
	return slices.Contains([]string{"", "auto", "path", "virtual"}, style)
}

var hostName = regexp.MustCompile(`^[a-z0-9.-]+$`)

// bucketLookup translates Addressing. As in Amazon's tools, the bucket stays in the path if it cannot be part of the host name.
func (o Options) bucketLookup(endpoint *url.URL, bucket string) minio.BucketLookupType {
	if o.Addressing == "" || o.Addressing == "auto" {
		return minio.BucketLookupAuto
	}
	_, noAddress := netip.ParseAddr(endpoint.Hostname())
	escapesCertificate := endpoint.Scheme == "https" && strings.Contains(bucket, ".")
	if o.Addressing == "virtual" && noAddress != nil && hostName.MatchString(bucket) && !escapesCertificate {
		return minio.BucketLookupDNS
	}
	return minio.BucketLookupPath
}

// Names reports whether the backup location is an S3 URL, such as s3://bucket/prefix.
func Names(location string) bool { return strings.HasPrefix(strings.ToLower(location), scheme) }

// Resolve checks an S3 location, and fills in the empty options from this machine's environment and AWS profile.
// The result can be passed to Open on another machine. Resolve looks for no credentials and contacts no server.
func Resolve(location string, o Options) (Options, error) {
	if _, _, err := parseLocation(location); err != nil {
		return o, err
	}
	files, err := readAWSFiles()
	if err != nil {
		return o, err
	}
	o = o.withDefaults(files)
	if !isAddressing(o.Addressing) {
		return o, errors.New("set --s3-addressing or " + addressingVariable + " to auto, path or virtual")
	}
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
