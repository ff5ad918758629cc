package s3

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// errPrintedNoKeys does not quote the output of a credential_process, which may hold a secret.
var errPrintedNoKeys = errors.New("the program printed no valid keys")

// fetchProfileKeys follows the AWS profile. It reads the files each time, so that a running backup notices new keys or
// a new login.
func fetchProfileKeys(ctx context.Context, region string) (credentials.Value, error) {
	files, err := readAWSFiles()
	if err != nil {
		return credentials.Value{}, err
	}
	profile := files.profile()
	keys := credentials.Value{
		AccessKeyID: profile["aws_access_key_id"], SecretAccessKey: profile["aws_secret_access_key"],
		SessionToken: cmp.Or(profile["aws_session_token"], profile["aws_security_token"]),
	}
	remedy := "check it with aws sts get-caller-identity, or log in again"
	switch hasKeys := keys.AccessKeyID != "" && keys.SecretAccessKey != ""; {
	case profile["role_arn"] != "" || (!hasKeys && cmp.Or(profile["sso_role_name"], profile["login_session"]) != ""):
		keys, err = fetchWithAmazonLibrary(ctx, files, region)
	case hasKeys:
	case profile["credential_process"] != "":
		keys, err = runCredentialProcess(ctx, profile["credential_process"])
		remedy = "run its credential_process by hand to see why"
	default:
		return credentials.Value{}, errNoKeys
	}
	if err != nil {
		return credentials.Value{}, fmt.Errorf("no credentials for S3 from the profile %s (%w): %s", profileName(), err, remedy)
	}
	return keys, nil
}

// runCredentialProcess accepts output without a version, unlike Amazon's library.
func runCredentialProcess(ctx context.Context, line string) (credentials.Value, error) {
	cmd, err := processcreds.DefaultNewCommandBuilder{Args: []string{line}}.NewCommand(ctx)
	if err != nil {
		return credentials.Value{}, err
	}
	cmd.WaitDelay = roleTimeout // A child of the shell may keep the output open.
	output, err := cmd.Output()
	if err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return credentials.Value{}, err
	}
	var printed processcreds.CredentialProcessResponse
	if json.Unmarshal(output, &printed) != nil || printed.AccessKeyID == "" || printed.SecretAccessKey == "" {
		return credentials.Value{}, errPrintedNoKeys
	}
	return credentials.Value{
		AccessKeyID: printed.AccessKeyID, SecretAccessKey: printed.SecretAccessKey, SessionToken: printed.SessionToken, Expiration: aws.ToTime(printed.Expiration),
	}, nil
}

// fetchWithAmazonLibrary assumes the profile's role, or uses its login. The library takes profiles only from a file. It
// gets a pipe, which keeps the secrets off the disk.
func fetchWithAmazonLibrary(ctx context.Context, files awsFiles, region string) (credentials.Value, error) {
	out, in, err := os.Pipe()
	if err != nil {
		return credentials.Value{}, err
	}
	defer out.Close()
	go func() {
		defer in.Close()
		_, _ = in.WriteString(files.forAmazonLibrary()) // It fails only if the library has stopped reading.
	}()
	loaded, err := config.LoadDefaultConfig(ctx,
		config.WithSharedConfigFiles([]string{fmt.Sprint("/dev/fd/", out.Fd())}),
		config.WithSharedCredentialsFiles([]string{}),
		config.WithSharedConfigProfile(profileName()),
		config.WithDefaultRegion(cmp.Or(region, "us-east-1")),
		config.WithDefaultsMode(aws.DefaultsModeStandard), // The mode "auto" would ask the metadata service.
		config.WithCredentialsCacheOptions(func(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = 0 }))
	if err != nil {
		return credentials.Value{}, err
	}
	if !namesCredentials(loaded) {
		return credentials.Value{}, errors.New("it does not say which credentials assume its role")
	}
	keys, err := loaded.Credentials.Retrieve(ctx)
	if errors.As(err, new(*processcreds.ProviderError)) && !errors.As(err, new(*exec.ExitError)) {
		err = errPrintedNoKeys
	}
	return credentials.Value{
		AccessKeyID: keys.AccessKeyID, SecretAccessKey: keys.SecretAccessKey, SessionToken: keys.SessionToken, Expiration: keys.Expires,
	}, err
}

// credentialSetting matches the settings that bear on fetching credentials.
var credentialSetting = regexp.MustCompile(`^((aws|role|sso|credential|ec2_metadata|use)_\w+|(\w+\.)?endpoint_url|source_profile|external_id|` +
	`duration_seconds|mfa_serial|web_identity_token_file|login_session|region|services|ca_bundle|ignore_configured_endpoint_urls)$`)

// forAmazonLibrary writes the settings for credentials in the plainest syntax. It omits the others, which the library may reject.
func (f awsFiles) forAmazonLibrary() string {
	var text strings.Builder
	for heading, settings := range f.sections {
		text.WriteString("[" + heading + "]\n")
		for _, name := range slices.Sorted(maps.Keys(settings)) {
			if credentialSetting.MatchString(name) && (name != "source_profile" || settings["role_arn"] != "") {
				text.WriteString(strings.Replace(name, ".", " =\n  ", 1) + ` = "` + settings[name] + "\"\n")
			}
		}
	}
	return text.String()
}

// namesCredentials reports whether the profile says where its keys come from. Otherwise the library would go on to the
// metadata service, and the backup would use a role that the user has not chosen.
func namesCredentials(loaded aws.Config) bool {
	for _, source := range loaded.ConfigSources {
		p, isProfile := source.(config.SharedConfig)
		if !isProfile {
			continue
		}
		for p.Source != nil {
			p = *p.Source
		}
		return p.Credentials.HasKeys() || cmp.Or(p.CredentialProcess, p.CredentialSource, p.WebIdentityTokenFile, p.SSORoleName, p.LoginSession) != ""
	}
	return false
}
