package bundle

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

const (
	backupVariable = "MIRUVOR_BACKUP"
	// backupEnv.values[locationSetting] holds the backup's location. The location is a positional argument, so it has
	// no flag name to use in that map.
	locationSetting  = "the location"
	recipientSetting = "--recipient"
)

// plannedSettings lists the arguments and environment variables that `cluster install` manages for the backup
// service. They are stored in the file backup.env.
var plannedSettings = []string{
	locationSetting, "--users", recipientSetting, "--s3-endpoint", "--s3-region", "--s3-addressing", "--s3-ca", "--s3-instance-role",
	"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY",
}

// backupEnv is the parsed content of backup.env, the file with the backup service's arguments and environment
// variables.
type backupEnv struct {
	// values maps the name of each environment variable in backup.env to its values. It also holds those of the
	// backup's command-line flags that `cluster install` manages. A flag without a value is stored as "".
	values map[string][]string
	// otherFlags and otherLines hold the rest of backup.env verbatim. `cluster install` does not manage these parts.
	otherFlags, otherLines []string
}

// mergeBackupEnv does a three-way merge of backup.env. It combines the administrator's edits with the newly generated
// file, one setting at a time.
//
// A setting that both sides have changed differently is an error. The exception is the list of encryption keys
// (--recipient), to which both changes are applied. If v.base is unknown, any difference in plannedSettings is an
// error.
func mergeBackupEnv(v versions) (string, error) {
	base, env, bundled := parseBackupEnv(v.base), parseBackupEnv(v.installed), parseBackupEnv(v.bundled)
	if len(env.values[locationSetting]) != 1 {
		return "", errors.New(backupVariable + " does not name exactly one location")
	}
	for _, name := range plannedSettings {
		was, is, planned := base.values[name], env.values[name], bundled.values[name]
		switch {
		case slices.Equal(is, planned), v.base != "" && slices.Equal(was, planned):
		case v.base != "" && (slices.Equal(was, is) || name == recipientSetting):
			env.values[name] = mergeSets(was, is, planned)
		case strings.HasPrefix(name, "AWS_"):
			return "", fmt.Errorf("the bundle has another %s", name)
		default:
			return "", fmt.Errorf("%s is %q there, but %q in the bundle", name, is, planned)
		}
	}
	return env.String(), nil
}

// A three-way merge of backup.env needs the file's text before the administrator's edits. That text is unknown after
// `cluster adopt` has taken over a running machine, so adoptedBackupEnv guesses it. It assumes that the only edits
// were additional encryption keys, and removes every --recipient but the first. The merge then keeps those additional
// keys.
func adoptedBackupEnv(installed string) string {
	env := parseBackupEnv(installed)
	recipients := env.values[recipientSetting]
	env.values[recipientSetting] = recipients[:min(1, len(recipients))]
	return env.String()
}

// parseBackupEnv reads the syntax of systemd's EnvironmentFile.
func parseBackupEnv(text string) backupEnv {
	env := backupEnv{values: map[string][]string{}}
	for line := range strings.Lines(strings.NewReplacer("\ufeff", "", "\\\r\n", "", "\\\n", "").Replace(text)) {
		name, value, _ := strings.Cut(line, "=")
		name = strings.TrimSpace(name)
		env.values[name] = []string{unquote(strings.TrimSpace(value))}
		if name != backupVariable && !slices.Contains(plannedSettings, name) {
			env.otherLines = append(env.otherLines, strings.TrimSpace(line))
		}
	}
	for args := strings.Fields(env.value(backupVariable)); len(args) > 0; args = args[1:] {
		written := args[0]
		name, value, hasValue := strings.Cut(written, "=")
		switch isSwitch := name == "--users" || name == "--s3-instance-role"; {
		case !strings.HasPrefix(name, "-"):
			name, value = locationSetting, written
		case !hasValue && !isSwitch && len(args) > 1 && !strings.HasPrefix(args[1], "-"):
			args = args[1:]
			value, written = args[0], written+" "+args[0]
		}
		if slices.Contains(plannedSettings, name) {
			env.values[name] = append(env.values[name], unquote(value))
		} else {
			env.otherFlags = append(env.otherFlags, written)
		}
	}
	return env
}

func (e backupEnv) value(name string) string { return cmp.Or(e.values[name]...) }

func (e backupEnv) String() string {
	var args, variables []string
	for _, name := range plannedSettings {
		for _, value := range e.values[name] {
			switch {
			case name == locationSetting:
				args = append(args, value)
			case !strings.HasPrefix(name, "-"):
				variables = append(variables, name+"='"+value+"'")
			case value == "":
				args = append(args, name)
			default:
				args = append(args, name+"="+value)
			}
		}
	}
	command := backupVariable + "=" + strings.Join(append(args, e.otherFlags...), " ")
	return strings.Join(slices.Concat(e.otherLines, []string{command}, variables), "\n") + "\n"
}

func unquote(text string) string {
	if n := len(text); n >= 2 && text[0] == text[n-1] && strings.ContainsAny(text[:1], `"'`) {
		return text[1 : n-1]
	}
	return text
}
