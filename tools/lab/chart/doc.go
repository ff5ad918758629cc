// Package chart tests the Helm chart and the compose file of deploy/; run `make chart-test`. It is a module of its
// own, so that the product does not depend on Helm or Kubernetes.
//
// The variable HELM names the helm binary, and MIRUVOR_BIN names the directory of Miruvor's binaries. IMAGE_ROOT may
// name an unpacked image. The containers then use the image's /usr, instead of this machine's /usr and MIRUVOR_BIN.
package chart
