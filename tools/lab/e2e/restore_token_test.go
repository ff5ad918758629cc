package e2e

import "testing"

func TestEndToEndAnOpenClusterIsRestoredWithTheLostClustersToken(t *testing.T) {
	t.Parallel()
	lost := console{startCluster(t, 1, 2), t.TempDir()}
	lost.run("namespace create shop", "user add operator --role admin --generate-password", "kv put --namespace shop cart 1")
	lost.save("token", "token create operator laptop")
	lost.run("backup create @backup --users")

	restored := console{startCluster(t, 1, 2), lost.dir}
	restored.run("backup restore @backup --users --token-file @token")
	restored.expect("kv get --namespace shop cart --token-file @token", 0, "1")
}
