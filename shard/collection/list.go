package collection

var listLayout = layout{}
