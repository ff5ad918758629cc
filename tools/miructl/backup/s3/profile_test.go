package s3

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var signer = regexp.MustCompile(`Credential=([^/]+)/\d+/([^/]+)/`)

// firstRequest returns the URL, the access key and the region of an upload, or else the error, and then the warnings.
func firstRequest(t *testing.T, bucket string, o Options) (request string) {
	var said warnings
	o.Terminal, o.transport = &said, direct(func(_ http.ResponseWriter, r *http.Request) {
		signed := signer.FindStringSubmatch(r.Header.Get("Authorization"))
		request = strings.TrimSpace(fmt.Sprint(r.URL, " ", signed[1], " ", signed[2], " ", r.Header.Get("X-Amz-Security-Token")))
	})
	p, err := Open("s3://"+bucket, o)
	if err == nil {
		err = p.WriteFile(t.Context(), "f", nil)
	}
	if err != nil {
		request = err.Error()
	}
	return strings.Join(append([]string{request}, said...), "; ")
}

const (
	general  = "[default]\nregion = r\nendpoint_url = http://general.test\n"
	services = "services = mine\n[services mine]\nsts =\n  endpoint_url = http://sts.test\ns3 =\n  endpoint_url = http://own.test\n"
	virtual  = "s3 =\n  addressing_style = virtual\n"
	prod     = "[profile prod]\nregion = p\nendpoint_url = http://prod.test\n"
	twoKeys  = "[default]\n" + someKeys + "\n[prod]\naws_access_key_id = of-prod\naws_secret_access_key = s\n"
	usual    = "http://general.test/bucket/f id r"
)

// profileCase has the AWS files, the environment variables and the flags that should lead to a request.
type profileCase struct {
	config, credentials, variables, bucket string
	flags                                  Options
	want                                   string
}

func checkProfiles(t *testing.T, cases map[string]profileCase) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			dir := isolate(t)
			os.WriteFile(dir+"/config", []byte(c.config), 0o600)
			os.WriteFile(dir+"/credentials", []byte(cmp.Or(c.credentials, twoKeys)), 0o600)
			for variable := range strings.FieldsSeq(c.variables) {
				name, value, _ := strings.Cut(variable, "=")
				t.Setenv(name, value)
			}
			if got := strings.ReplaceAll(firstRequest(t, cmp.Or(c.bucket, "bucket"), c.flags), dir+"/", ""); got != c.want {
				t.Errorf(" got %s\nwant %s", got, c.want)
			}
		})
	}
}

func TestARequestFollowsTheProfile(t *testing.T) {
	checkProfiles(t, map[string]profileCase{
		"a plain profile":    {config: general, want: usual},
		"a services section": {config: general + services, want: "http://own.test/bucket/f id r"},
		"a variable over it": {config: general + services, variables: "AWS_ENDPOINT_URL=http://v.test", want: "http://v.test/bucket/f id r"},
		"a flag over it":     {config: general + services, flags: Options{Endpoint: "http://f.test"}, want: "http://f.test/bucket/f id r"},
		"absent services": {
			config: general + "services = mine",
			want:   usual + "; the AWS config file lacks [services mine], which the profile default names",
		},
		"ignored endpoints": {
			config: general + "ignore_configured_endpoint_urls = true\nregion = eu-west-1",
			want:   "https://bucket.s3.eu-west-1.amazonaws.com/f id eu-west-1",
		},
		"FIPS": {
			config: "[default]\nregion = us-west-2\nuse_fips_endpoint = true",
			want:   "https://bucket.s3-fips.us-west-2.amazonaws.com/f id us-west-2",
		},
		"the default profile":   {config: general + prod, variables: "AWS_DEFAULT_PROFILE=prod", want: "http://prod.test/bucket/f of-prod p"},
		"AWS_PROFILE over that": {config: general + prod, variables: "AWS_DEFAULT_PROFILE=prod AWS_PROFILE=default", want: usual},
		"an absent profile": {
			config: general, variables: "AWS_DEFAULT_PROFILE=test",
			want: errNoKeys.Error() + "; the AWS files have no profile test: check AWS_PROFILE and AWS_DEFAULT_PROFILE",
		},
		"a heading without its kind": {
			config: strings.Replace(prod, "profile ", "", 1), variables: "AWS_PROFILE=prod",
			want: "http://prod.test/bucket/f of-prod p",
		},
	})
}

func TestTheBucketIsNamedInTheChosenStyle(t *testing.T) {
	checkProfiles(t, map[string]profileCase{
		"virtual addressing":         {config: general + virtual, want: "http://bucket.general.test/f id r"},
		"its flag":                   {config: general + virtual, flags: Options{Addressing: "path"}, want: usual},
		"its variable":               {config: general, variables: addressingVariable + "=virtual", want: "http://bucket.general.test/f id r"},
		"with an IP address":         {config: general + virtual, flags: Options{Endpoint: "http://[::1]:1"}, want: "http://[::1]:1/bucket/f id r"},
		"with a name that DNS lacks": {config: general + virtual, bucket: "a_b", want: "http://general.test/a_b/f id r"},
		"with dots and TLS":          {config: general + virtual, bucket: "a.b", flags: Options{Endpoint: "s.test"}, want: "https://s.test/a.b/f id r"},
		"the path at Amazon": {
			config: "[default]\nregion = eu-west-1\ns3 =\n addressing_style = path",
			want:   "https://s3.eu-west-1.amazonaws.com/bucket/f id eu-west-1",
		},
		"an unknown flag value": {
			config: general, flags: Options{Addressing: "dns"},
			want: "set --s3-addressing or MIRUVOR_S3_ADDRESSING to auto, path or virtual",
		},
		"an unknown style": {
			config: general + "s3 =\n addressing_style = dns",
			want:   usual + "; the addressing_style of the AWS profile default is ignored: choose auto, path or virtual",
		},
	})
}

func TestTheAWSFilesAreReadAsPeopleWriteThem(t *testing.T) {
	printed := filepath.Join(t.TempDir(), "with a space")
	os.WriteFile(printed, []byte(`{"AccessKeyId": "printed", "SecretAccessKey": "s"}`), 0o600)
	windows := func(text string) string { return "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n") }
	checkProfiles(t, map[string]profileCase{
		"files from Windows":  {config: windows(general + virtual + services), credentials: windows(twoKeys), want: "http://bucket.own.test/f id r"},
		"UTF-16":              {config: "\xff\xfe[\x00", want: "config is in UTF-16, or is no text: save it as UTF-8"},
		"a broken config":     {config: general + secret, want: "line 4 of config is neither [SECTION] nor NAME = VALUE"},
		"a broken other file": {config: general, credentials: secret + "\n" + twoKeys, want: usual + "; line 1 of credentials is neither [SECTION] nor NAME = VALUE"},
		"loose syntax": {
			config: "; c\n [default] # c\n  s3 =\n\n   a = b\n  REGION: 'r' # c\n  endpoint_url=http://general.test\n  note = a\n   b",
			want:   usual,
		},
		"inherited settings": {config: "[DEFAULT]\nregion = r\n[default]\nendpoint_url = http://general.test", want: usual},
		"settings by the keys": {
			config: general + "aws_session_token = stale", credentials: "[default]\nregion = c\n" + virtual + someKeys, want: "http://bucket.general.test/f id c",
		},
		"a # in a value":          {config: general, credentials: "[default]\n" + someKeys + "\naws_session_token = a#b;c", want: usual + " a#b;c"},
		"a retry mode of the CLI": {config: general + "retry_mode = legacy", want: usual},
		"a source without a role": {config: general + "source_profile = default", want: usual},
		"a process without a version": {
			config: general + `credential_process = "cat" "` + printed + `"`, credentials: "#",
			want: "http://general.test/bucket/f printed r",
		},
	})
}
