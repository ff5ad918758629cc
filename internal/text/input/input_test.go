package input_test

import (
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/text/input"
)

// read gives name=text to a subcommand. It returns the flag's value or "refused", and a "!" for
// each warning.
func read(arg string) string {
	root, sub := &cobra.Command{Use: "tool"}, &cobra.Command{Use: "sub"}
	root.AddCommand(sub)
	root.PersistentFlags().String("dir", "", "a `directory`")
	sub.Flags().Int32("count", 0, "")
	sub.Flags().Uint64("size", 0, "`bytes`")
	sub.Flags().String("key", "", "")
	sub.Flags().Var(new(input.Memory), "memory", "")
	sub.InheritedFlags() // cobra adds them to the subcommand's own
	var warnings strings.Builder
	root.SetErr(&warnings)
	input.Command(root)
	if sub.ParseFlags([]string{"--" + arg}) != nil {
		return "refused"
	}
	name, _, _ := strings.Cut(arg, "=")
	return sub.Flag(name).Value.String() + strings.Repeat("!", strings.Count(warnings.String(), "tool: warning: --"+name))
}

func expect(t *testing.T, flag string, values map[string]string) {
	t.Helper()
	for text, want := range values {
		if got := read(flag + "=" + text); got != want {
			t.Errorf("--%s=%q is %s, want %s", flag, text, got, want)
		}
	}
}

func TestNumbersAreDecimal(t *testing.T) {
	expect(t, "count", map[string]string{
		"016": "16!", "-010": "-10!", "0_16": "16!", "08": "8", "007": "7", "00": "0", "0x10": "16", "1_000": "1000", " 5\r": "5",
		"1,000": "refused", "1k": "refused", "": "refused", "3000000000": "refused",
	})
}

func TestARefusedNumberHasItsCause(t *testing.T) {
	cmd := &cobra.Command{Use: "tool"}
	cmd.Flags().Int32("count", 0, "")
	cmd.Flags().Uint64("size", 0, "")
	input.Command(cmd)
	for arg, want := range map[string]string{
		"--count=1k":                  "write a whole number, such as 1000",
		"--count=3000000000":          "the number is too large",
		"--size=-1":                   "write a whole number without a sign, such as 1000",
		"--size=99999999999999999999": "the number is too large",
	} {
		if err := cmd.ParseFlags([]string{arg}); err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("%s: %v, want %s", arg, err, want)
		}
	}
}

func TestTheHelpListsSwitchesByTheirNames(t *testing.T) {
	root, sub := &cobra.Command{Use: "tool"}, &cobra.Command{Use: "sub", Run: func(*cobra.Command, []string) {}}
	root.AddCommand(sub)
	root.PersistentFlags().Bool("quiet", false, "say less")
	sub.Flags().Bool("wait", true, "be patient")
	input.Command(root)
	var help strings.Builder
	root.SetOut(&help)
	root.SetArgs([]string{"sub", "--help"})
	if err := root.Execute(); err != nil {
		t.Fatal(err)
	}
	const want = "Flags: -h, --help help for sub --wait be patient (default true) Global Flags: --quiet say less"
	if got := strings.Join(strings.Fields(help.String()), " "); !strings.HasSuffix(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestSizesTakeUnitsAndNoDecimalComma(t *testing.T) {
	expect(t, "size", map[string]string{
		"1.5KiB": "1536", " 2 kb\r\n": "2000", "1Mi": "1048576", "0100": "100!", "010kB": "10000", "0x400": "1024", "0MiB": "0",
		"1,000,000": "1000000!", "1,500kB": "1500000!", "1.000": "1!",
		"1,5MiB": "refused", "0,500MiB": "refused", "0.5": "refused", "-1": "refused", "99EiB": "refused", "50%": "refused", "": "refused",
	})
}

func TestMemoryIsASizeOrAPercentage(t *testing.T) {
	expect(t, "memory", map[string]string{
		"1.5GiB": "1536MiB", "2GB": "2000000000", "0": "0", "50%": "50%", "12.5 %": "12.5%",
		"0%": "refused", "101%": "refused", "NaN%": "refused", "12,5%": "refused", "1,5GiB": "refused", "-1GiB": "refused", "9EiB": "refused",
	})
	if got := (input.Memory{Percent: 12.5}).Of(1001 * memory.MiB); got != 125*memory.MiB {
		t.Errorf("an eighth of 1001MiB is %v", got)
	}
}

func TestOnlyPathsAreExpanded(t *testing.T) {
	t.Setenv("HOME", "/home/ann")
	t.Setenv("DATA", "/vol")
	t.Setenv("EMPTY", "")
	expect(t, "dir", map[string]string{
		"~": "/home/ann", "~/a": "/home/ann/a", "${DATA}/a": "/vol/a", "$DATA/a": "/vol/a", "/a${DATA}": "/a/vol",
		"": "", "-": "-", "a/~": "a/~", "/mnt/c$/a": "/mnt/c$/a",
		"~bob/a": "~bob/a!", "/a/$DATA": "/a/$DATA!", "${DATA:-a}": "${DATA:-a}!", "/a/$(POD)": "/a/$(POD)!",
		"${EMPTY}/a": "refused",
	})
	expect(t, "key", map[string]string{"~/${DATA}": "~/${DATA}", "016": "016"})
}

func TestAPathThatExistsUnderItsLiteralNameKeepsIt(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("HOME", "home")
	t.Setenv("DATA", "")
	for _, dir := range []string{"${DATA}/pd", "~/both", "home/both", "home/expanded"} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	expect(t, "dir", map[string]string{
		"${DATA}/pd": "${DATA}/pd!", "${DATA}/new/pid": "${DATA}/new/pid!", "~": "~!", "~/both": "~/both!", "~/expanded": "home/expanded",
	})
}

func TestMergedKeysYieldToOwnAndEarlierOnes(t *testing.T) {
	t.Chdir(t.TempDir())
	os.WriteFile("f", []byte("x-1: &one {a: 1, b: 1, <<: *one}\nx-2: &two {b: 2, c: 2}\n<<: [*one, *two]\na: own\n"), 0o600)
	entries, err := input.YAML("f")
	var got []string
	for _, e := range entries {
		text, _ := e.Text()
		got = append(got, e.Where()+" "+e.Key+"="+text)
	}
	if want := "f:4 a=own, f:1 b=1, f:2 c=2"; err != nil || strings.Join(got, ", ") != want {
		t.Errorf("got %q (%v), want %s", got, err, want)
	}
}
