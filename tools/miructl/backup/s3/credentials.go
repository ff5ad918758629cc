package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// roleVariable names an environment variable that makes miructl take its S3 credentials from the IAM role of the
// machine or pod. Unlike a flag, it applies to all commands in a pod. Access keys in the environment take precedence,
// as they do in Amazon's tools.
const roleVariable = "MIRUVOR_S3_INSTANCE_ROLE"

var errNoKeys = errors.New("no credentials for S3: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, put them into ~/.aws/credentials, " +
	"or give --s3-instance-role")

// findCredentials chooses one source of S3 credentials: the IAM role of the machine or pod, environment variables, or
// the AWS profile. It never falls back to anonymous requests. Only the keys of the environment are fixed.
func findCredentials(o Options) (found *credentials.Credentials, fixed bool, err error) {
	id, secret := os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY")
	wantsRole, invalid := strconv.ParseBool(cmp.Or(strings.TrimSpace(os.Getenv(roleVariable)), "false"))
	fetch := fetchRoleKeys
	switch {
	case o.InstanceRole:
	case id != "" && secret != "":
		return credentials.NewStaticV4(id, secret, os.Getenv("AWS_SESSION_TOKEN")), true, nil
	case id != "" || secret != "":
		return nil, false, errors.New("set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither")
	case invalid != nil:
		return nil, false, errors.New("set " + roleVariable + " to true or false")
	case !wantsRole:
		fetch = func(ctx context.Context) (credentials.Value, error) { return fetchProfileKeys(ctx, o.Region) }
	}
	found = credentials.New(newRenewer(fetch, o.warnf))
	_, err = found.GetWithContext(nil)
	return found, false, err
}

// roleTimeout is short, because a request to the cloud's metadata service hangs if there is none.
const roleTimeout = 5 * time.Second

// fetchRoleKeys returns the keys of an IAM role. The AWS environment variables decide whether the role is the pod's, the
// container's or the machine's. Amazon's library cannot be told to prefer the role to other keys.
func fetchRoleKeys(ctx context.Context) (credentials.Value, error) {
	role := &credentials.IAM{Client: &http.Client{Timeout: roleTimeout}}
	if cmp.Or(os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE"),
		os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"), os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI")) == "" {
		role.Endpoint = strings.TrimSuffix(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/")
	}
	keys, err := role.RetrieveWithCredContext(&credentials.CredContext{Context: ctx})
	if err != nil {
		return keys, fmt.Errorf("no credentials for S3 from --s3-instance-role (%w): has this machine a role?", err)
	}
	return keys, nil
}

// fetchProfileKeys follows the AWS profile. It reads the files each time, so that a running backup notices new keys or
// a new login.
//
// Amazon's library rejects some profiles whose keys are fine: those with "retry_mode = legacy" or a byte order mark, or
// with a credential_process that prints no version. The S3 library's reader accepts them, and so gets a second try.
func fetchProfileKeys(ctx context.Context, region string) (credentials.Value, error) {
	keys, err := fetchWithAmazonLibrary(ctx, region)
	if errors.As(err, new(rejectedProfile)) && ctx.Err() == nil && !mayAssumeRole() {
		lenient := credentials.FileAWSCredentials{Profile: profileName()}
		if keys, err := lenient.RetrieveWithCredContext(&credentials.CredContext{Context: ctx}); err == nil && keys.AccessKeyID != "" {
			return keys, nil
		}
	}
	return keys, err
}

// rejectedProfile says that Amazon's library does not understand the profile, or the output of its process.
type rejectedProfile struct{ error }

func (r rejectedProfile) Unwrap() error { return r.error }

// mayAssumeRole reports whether the profile has a role_arn, or cannot be read. The S3 library would ignore the role, and
// act as the underlying user.
func mayAssumeRole() bool {
	profile, invalid := readProfile()
	shared, err := readAWSFile("AWS_SHARED_CREDENTIALS_FILE", "credentials")
	return invalid != nil || err != nil || profile.HasKey("role_arn") || shared.Section(profileName()).HasKey("role_arn")
}

func fetchWithAmazonLibrary(ctx context.Context, region string) (credentials.Value, error) {
	loaded, err := config.LoadDefaultConfig(ctx,
		config.WithSharedConfigProfile(profileName()),
		config.WithDefaultRegion(cmp.Or(region, "us-east-1")),
		config.WithDefaultsMode(aws.DefaultsModeStandard), // The mode "auto" would ask the metadata service.
		config.WithCredentialsCacheOptions(func(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = 0 }))
	if err != nil {
		return credentials.Value{}, rejectedProfile{explainProfile(err)}
	}
	if !namesCredentials(loaded) {
		return credentials.Value{}, rejectedProfile{errNoKeys}
	}
	keys, err := loaded.Credentials.Retrieve(ctx)
	if printedNoKeys(err) {
		return credentials.Value{}, rejectedProfile{explainProfile(err)}
	}
	if err != nil {
		return credentials.Value{}, explainProfile(err)
	}
	return credentials.Value{AccessKeyID: keys.AccessKeyID, SecretAccessKey: keys.SecretAccessKey, SessionToken: keys.SessionToken, Expiration: keys.Expires}, nil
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

// printedNoKeys reports whether a credential_process has not failed itself, but its output is not valid.
func printedNoKeys(err error) bool {
	return errors.As(err, new(*processcreds.ProviderError)) && !errors.As(err, new(*exec.ExitError))
}

func explainProfile(err error) error {
	if _, missing := errors.AsType[config.SharedConfigProfileNotExistError](err); missing && !errors.As(err, new(config.SharedConfigAssumeRoleError)) {
		return errNoKeys
	}
	remedy := "check it with aws sts get-caller-identity, or log in again"
	if _, ofProcess := errors.AsType[*processcreds.ProviderError](err); ofProcess {
		remedy = "run its credential_process by hand to see why"
	}
	if printedNoKeys(err) { // The library's text quotes the output, which may hold a secret.
		err = errors.New("the program printed no valid keys")
	}
	return fmt.Errorf("no credentials for S3 from the profile %s (%w): %s", profileName(), err, remedy)
}
