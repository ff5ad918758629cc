package s3

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// These tests cause the faults that a real server does not. TestEndToEndABackupGoesThroughS3 uses one.

const secret = "very-secret"

// isolate hides this machine's AWS configuration, and returns the directory for the test's own.
func isolate(t *testing.T) string {
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "AWS_") || strings.HasPrefix(name, "MIRUVOR_S3_") {
			t.Setenv(name, "")
		}
	}
	// No request may leave this machine, whatever the code under test does.
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	refuser := serve(t, func(w http.ResponseWriter, r *http.Request) {
		t.Errorf("an unexpected request for credentials: %s", r.URL)
		w.WriteHeader(http.StatusForbidden)
	})
	for _, name := range []string{"EC2_METADATA_SERVICE_ENDPOINT", "ENDPOINT_URL_STS", "ENDPOINT_URL_SSO", "ENDPOINT_URL_SSO_OIDC", "ENDPOINT_URL_SIGNIN"} {
		t.Setenv("AWS_"+name, refuser)
	}
	dir := t.TempDir()
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(dir, "config"))
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(dir, "credentials"))
	return dir
}

func serve(t *testing.T, handle http.HandlerFunc) string {
	server := httptest.NewServer(handle)
	t.Cleanup(server.Close)
	return server.URL
}

func openOn(t *testing.T, o Options, handle http.HandlerFunc) *Prefix {
	isolate(t)
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", secret)
	t.Setenv("AWS_SESSION_TOKEN", secret)
	o.Endpoint, o.Region = serve(t, handle), "here"
	p, err := Open("s3://bucket/b", o)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestADownloadContinuesAfterABreakAndAStall(t *testing.T) {
	object := []byte(strings.Repeat("0123456", 1000))
	var requests atomic.Int32
	p := openOn(t, Options{Timeout: 100 * time.Millisecond}, func(w http.ResponseWriter, r *http.Request) {
		whole := httptest.NewRecorder()
		whole.Header().Set("Content-Type", "application/octet-stream")
		http.ServeContent(whole, r, "", time.Now(), bytes.NewReader(object))
		for name, values := range whole.Header() {
			w.Header()[name] = values
		}
		w.WriteHeader(whole.Code)
		w.Write(whole.Body.Next(3000))
		if requests.Add(1) == 2 {
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		}
	})
	file, err := p.Open(t.Context(), "part")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if got, err := io.ReadAll(file); err != nil || !bytes.Equal(got, object) || requests.Load() < 3 {
		t.Errorf("%d bytes in %d requests, %v", len(got), requests.Load(), err)
	}
}

func TestRetriesAreWholeAndBounded(t *testing.T) {
	var requests atomic.Int32
	p := openOn(t, Options{}, func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); string(body) != "data" {
			t.Errorf("the server gets %q", body)
		}
		if requests.Add(1) != firstAttempts+2 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	if err := p.WriteFile(t.Context(), "f", []byte("data")); err == nil || requests.Load() != firstAttempts {
		t.Fatalf("a server that has never answered: %d requests, %v", requests.Load(), err)
	}
	if err := p.WriteFile(t.Context(), "f", []byte("data")); err != nil {
		t.Fatalf("one failure: %v", err)
	}
	p.patience.fixed = time.Millisecond
	if err := p.WriteFile(t.Context(), "f", []byte("data")); err == nil || !strings.Contains(err.Error(), "503") {
		t.Errorf("a long outage: %v", err)
	}
}

func TestErrorsHoldNoSecret(t *testing.T) {
	for _, answer := range []string{"bad header %s", "<Error><Code>InvalidToken</Code><Message>%s</Message></Error>"} {
		p := openOn(t, Options{}, func(w http.ResponseWriter, r *http.Request) {
			http.Error(w, fmt.Sprintf(answer, r.Header.Get("X-Amz-Security-Token")), http.StatusBadRequest)
		})
		if err := p.WriteFile(t.Context(), "f", nil); err == nil || strings.Contains(err.Error(), secret) {
			t.Errorf("%s: %v", answer, err)
		}
	}
	for _, c := range []struct{ location, endpoint, credentials, says string }{
		{"s3://id:" + secret + "@bucket/b", "127.0.0.1:1", "", "without credentials"},
		{"s3://bucket/b?X-Amz-Signature=" + secret, "127.0.0.1:1", "", "without credentials"},
		{"s3://bucket//b", "127.0.0.1:1", "", "is a variable empty"},
		{"s3://bucket/b", "http://id:" + secret + "@127.0.0.1:1", "", "without credentials"},
		{"s3://bucket/b", "127.0.0.1:1", "[default]\n" + secret + "\n", "no credentials"},
		{"s3://bucket/b", "127.0.0.1:1", "[default]\naws_secret_access_key = " + secret, "no credentials"},
		{"s3://bucket/b", "127.0.0.1:1", "", "no credentials"},
	} {
		os.WriteFile(filepath.Join(isolate(t), "credentials"), []byte(c.credentials), 0o600)
		_, err := Open(c.location, Options{Endpoint: c.endpoint, Region: "here"})
		if err == nil || strings.Contains(err.Error(), secret) || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestARoleIsUsedOnlyOnRequest(t *testing.T) {
	isolate(t)
	var asked atomic.Int32
	t.Setenv("AWS_EC2_METADATA_DISABLED", "") // The endpoint below is this test's.
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", serve(t, func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		if strings.HasSuffix(r.URL.Path, "/name") {
			fmt.Fprint(w, `{"Code": "Success", "AccessKeyId": "of-role", "SecretAccessKey": "s", "Expiration": "2100-01-01T00:00:00Z"}`)
			return
		}
		fmt.Fprint(w, "name")
	}))
	for _, profile := range []string{
		"", "[default]\nregion = here\ndefaults_mode = auto", "[default]\nrole_arn = arn:aws:iam::1:role/r",
		"[default]\nsso_role_name =\ncredential_source = Ec2InstanceMetadata",
	} {
		os.WriteFile(os.Getenv("AWS_CONFIG_FILE"), []byte(profile), 0o600)
		if _, _, err := findCredentials(Options{}); err == nil || asked.Load() > 0 {
			t.Errorf("without the option, and the profile %q: %d requests, %v", profile, asked.Load(), err)
		}
	}
	found, _, err := findCredentials(Options{InstanceRole: true})
	if err != nil {
		t.Fatal(err)
	}
	if value, _ := found.GetWithContext(nil); value.AccessKeyID != "of-role" {
		t.Errorf("the access key is %q", value.AccessKeyID)
	}
	t.Setenv(roleVariable, "perhaps")
	if _, _, err := findCredentials(Options{}); !strings.Contains(fmt.Sprint(err), "true or false") {
		t.Errorf("with an invalid variable: %v", err)
	}
	t.Setenv(roleVariable, "true")
	for key, want := range map[string]string{"": "of-role", "own": "own"} {
		t.Setenv("AWS_ACCESS_KEY_ID", key)
		t.Setenv("AWS_SECRET_ACCESS_KEY", key)
		if found, _, err = findCredentials(Options{}); err != nil {
			t.Fatal(err)
		}
		if value, _ := found.GetWithContext(nil); value.AccessKeyID != want {
			t.Errorf("with the variable, the access key is %q, want %q", value.AccessKeyID, want)
		}
	}
}

// nowhere records the host of a request, and connects to none.
type nowhere struct{ host string }

func (n *nowhere) RoundTrip(r *http.Request) (*http.Response, error) {
	n.host = r.URL.Host
	return nil, &tls.CertificateVerificationError{Err: errors.New("no network")} // is not retried
}

func TestAmazonIsReachedByItsDualStackNameOnlyOnRequest(t *testing.T) {
	const plain, dual = "bucket.s3.eu-west-1.amazonaws.com", "bucket.s3.dualstack.eu-west-1.amazonaws.com"
	for _, c := range []struct{ endpoint, variable, config, want string }{
		{want: plain},
		{endpoint: "https://s3.eu-west-1.amazonaws.com", want: plain},
		{endpoint: "https://s3.dualstack.eu-west-1.amazonaws.com", want: dual},
		{variable: "true", want: dual},
		{config: "use_dualstack_endpoint = true", want: dual},
		{config: "use_dualstack_endpoint = true", variable: "false", want: plain},
	} {
		withProfile(t, c.config+"\n"+someKeys)
		t.Setenv("AWS_USE_DUALSTACK_ENDPOINT", c.variable)
		var network nowhere
		p, err := Open("s3://bucket/b", Options{Endpoint: c.endpoint, Region: "eu-west-1", transport: &network})
		if err != nil {
			t.Fatal(err)
		}
		if err := p.WriteFile(t.Context(), "f", nil); network.host != c.want || !strings.Contains(fmt.Sprint(err), "https://"+c.want) {
			t.Errorf("%+v: the request goes to %s: %v", c, network.host, err)
		}
	}
}

const someKeys = "aws_access_key_id = id\naws_secret_access_key = s"

// withProfile makes an AWS config file with a default profile.
func withProfile(t *testing.T, lines string) {
	if err := os.WriteFile(filepath.Join(isolate(t), "config"), []byte("[default]\n"+lines+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestTheRegionThatARefusalNamesIsUsedUnlessOneWasGiven(t *testing.T) {
	for code, status := range map[string]int{"AuthorizationHeaderMalformed": http.StatusBadRequest, "PermanentRedirect": http.StatusMovedPermanently} {
		endpoint := serve(t, func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Query().Has("location"):
				http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
			case !strings.Contains(r.Header.Get("Authorization"), "/eu-west-1/"):
				w.Header().Set("X-Amz-Bucket-Region", "eu-west-1")
				http.Error(w, "<Error><Code>"+code+"</Code></Error>", status)
			}
		})
		withProfile(t, someKeys)
		for region, want := range map[string]string{"": "<nil>", "us-east-2": "set --s3-region to the bucket's region eu-west-1"} {
			p, err := Open("s3://bucket/b", Options{Endpoint: endpoint, Region: region})
			if err != nil {
				t.Fatal(err)
			}
			if err := p.WriteFile(t.Context(), "f", []byte("data")); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%s with the region %q: %v", code, region, err)
			}
		}
	}
}

func TestAProfileThatCannotBeFollowedIsRefused(t *testing.T) {
	for profile, says := range map[string]string{
		"role_arn = arn:aws:iam::1:role/r\nsource_profile = absent": "absent",
		"credential_process = echo " + secret:                       "printed no valid keys",
		"credential_process = false":                                "by hand",
	} {
		withProfile(t, profile)
		if _, err := Open("s3://bucket/b", Options{Endpoint: "127.0.0.1:1"}); !strings.Contains(fmt.Sprint(err), says) || strings.Contains(err.Error(), secret) {
			t.Errorf("%s: %v", profile, err)
		}
	}
}

func TestAFailedRenewalIsAnErrorOfTheCredentials(t *testing.T) {
	expired := filepath.Join(t.TempDir(), "expired")
	os.WriteFile(expired, []byte(`{"Version": 1, "AccessKeyId": "id", "SecretAccessKey": "s", "Expiration": "2000-01-01T00:00:00Z"}`), 0o600)
	withProfile(t, "credential_process = cat "+expired+" 2>/dev/null")
	p, err := Open("s3://bucket/b", Options{Endpoint: serve(t, func(http.ResponseWriter, *http.Request) {}), Region: "here"})
	if err != nil {
		t.Fatal(err)
	}
	os.Remove(expired)
	err = p.WriteFile(t.Context(), "f", nil)
	if errors.Is(err, ErrUnreachable) || !strings.Contains(fmt.Sprint(err), "no credentials for S3 from the profile default") {
		t.Error(err)
	}
}
