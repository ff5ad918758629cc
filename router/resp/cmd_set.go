package resp

func setCommands() []command { return nil }
