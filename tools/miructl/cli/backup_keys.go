package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"filippo.io/age"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// A backup's encryption keys use the formats of the tool "age". Error messages never quote a key, because a user may
// have given a secret key in place of a public one.

const (
	secretKeyPrefix = "AGE-SECRET-KEY-"
	maxKeyFileBytes = 1 << 20
)

// fileList is a flag that names a file, and may be repeated.
type fileList []string

// Type returns the name of the flag's type. It is "string" although the flag holds a list, because input.IsPath
// recognizes only string flags as file paths.
func (l *fileList) Type() string { return "string" }

func (l *fileList) String() string { return strings.Join(*l, ",") }

func (l *fileList) Set(path string) error {
	*l = append(*l, path)
	return nil
}

// recipientFlags name the public keys for which a backup is encrypted.
type recipientFlags struct {
	keys  []string
	files fileList
}

func addRecipientFlags(cmd *cobra.Command) *recipientFlags {
	f := &recipientFlags{}
	cmd.Flags().StringArrayVar(&f.keys, "recipient", nil, "encrypt for this public `key` of age, as backup keygen prints it; may be repeated")
	cmd.Flags().Var(&f.files, "recipients-file", "encrypt for the public keys in this `file`, one on each line; may be repeated")
	return f
}

// read returns the public keys from --recipient and --recipients-file. An empty value, which may come from an unset
// shell variable, is an error. Ignoring such a value would leave the backup unencrypted.
func (f *recipientFlags) read() (all backup.Recipients, err error) {
	for _, key := range f.keys {
		some, err := parseRecipients("--recipient", key)
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	for _, file := range f.files {
		text, err := readKeyFile("--recipients-file", file)
		if err != nil {
			return nil, err
		}
		some, err := parseRecipients(file, text)
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	return all, nil
}

func parseRecipients(source, text string) (backup.Recipients, error) {
	if strings.Contains(text, secretKeyPrefix) {
		return nil, exit.Misuse(fmt.Errorf("%s has a secret key, which the writer of a backup should not know: give the public key, which begins with age1", source))
	}
	all, err := age.ParseRecipients(strings.NewReader(strings.TrimSpace(text)))
	if err != nil {
		return nil, exit.Misuse(fmt.Errorf("%s must have only public keys of age, which begin with age1: miructl backup keygen makes one", source))
	}
	return all, nil
}

// identityFlag names the files with the secret keys that decrypt a backup.
type identityFlag struct{ files fileList }

func addIdentityFlag(cmd *cobra.Command) *identityFlag {
	f := &identityFlag{}
	cmd.Flags().Var(&f.files, "identity", "`file` with secret keys of an encrypted backup; may be repeated")
	return f
}

func (f *identityFlag) read() (all backup.Identities, err error) {
	for _, file := range f.files {
		if file == "" {
			continue
		}
		text, err := readKeyFile("--identity", file)
		if err != nil {
			return nil, err
		}
		some, err := age.ParseIdentities(strings.NewReader(text))
		if err != nil {
			return nil, exit.Misuse(fmt.Errorf("%s must have only secret keys of age, which begin with %s, and no passphrase", file, secretKeyPrefix))
		}
		all = append(all, some...)
	}
	return all, nil
}

// readKeyFile returns the text of a key file, without a byte order mark and without the spaces around each line.
func readKeyFile(flag, path string) (string, error) {
	if path == "" || strings.HasPrefix(path, secretKeyPrefix) {
		return "", exit.Misuse(fmt.Errorf("%s takes the name of a file", flag))
	}
	file, err := os.Open(path)
	if err != nil {
		return "", fmt.Errorf("%s: %w", flag, err)
	}
	defer file.Close()
	text, err := io.ReadAll(io.LimitReader(file, maxKeyFileBytes))
	if err != nil {
		return "", fmt.Errorf("%s: %w", flag, err)
	}
	if bytes.IndexByte(text, 0) >= 0 || !utf8.Valid(text) {
		return "", exit.Misuse(fmt.Errorf("%s is UTF-16, binary or in a legacy encoding: save it as UTF-8", path))
	}
	var lines []string
	for line := range strings.Lines(strings.TrimPrefix(string(text), "\ufeff")) {
		lines = append(lines, strings.TrimSpace(line))
	}
	return strings.Join(lines, "\n"), nil
}

func newBackupKeygen() *cobra.Command {
	return &cobra.Command{
		Use:   "keygen FILE",
		Short: "Make a key for encrypted backups",
		Long: `Write a new secret key of age to a file, and print its public key for --recipient.
Only a restore needs the file. Keep copies of it apart from the cluster and its
backups: without it they cannot be read.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == "" || args[0] == "-" {
				return exit.Misuse(errors.New("name a file for the secret key"))
			}
			key, err := age.GenerateX25519Identity()
			if err != nil {
				return err
			}
			if err := access.CreateSecretFile(args[0], fmt.Sprintf("# public key: %s\n%s", key.Recipient(), key)); err != nil {
				return err
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), key.Recipient())
			return err
		},
	}
}
