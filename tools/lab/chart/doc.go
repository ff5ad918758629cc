// Package chart tests the Helm chart and the compose file in deploy/; run `make chart-test`. It is a separate module,
// so that the product does not depend on Helm or Kubernetes.
//
// The tests read these environment variables:
//   - HELM is the helm binary.
//   - MIRUVOR_BIN is the directory of Miruvor's binaries.
//   - IMAGE_ROOT is an optional, unpacked container image. If it is set, the tests run the programs in the image's
//     /usr instead of this machine's.
package chart
