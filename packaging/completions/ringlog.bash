# Generated at load time, so that the completions match the installed binary.
eval "$(ringlog completions bash)"
