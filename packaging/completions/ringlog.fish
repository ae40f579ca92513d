# Generated at load time, so that the completions match the installed binary.
ringlog completions fish | source
