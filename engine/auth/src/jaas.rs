//! A parser for Kafka's JAAS configuration (`sasl.jaas.config`), which names a Java login module and its options.

use std::fmt;

/// One JAAS entry: `CLASS required name="value" …;`.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct LoginModule {
    /// The class name without its package, such as `PlainLoginModule`.
    pub class: String,
    /// The option names and values, in their original order.
    pub options: Vec<(String, String)>,
}

impl fmt::Debug for LoginModule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoginModule").field("class", &self.class).finish_non_exhaustive()
    }
}

impl LoginModule {
    /// Parses the first entry. Errors never quote the input, because it contains passwords.
    ///
    /// # Errors
    /// A description of the syntax error.
    pub fn parse(text: &str) -> Result<LoginModule, &'static str> {
        LoginModule::take(&mut Tokens(text))
    }

    /// Returns the first JAAS entry in `text` whose login module is `class`. The class name is given without its
    /// package.
    ///
    /// # Errors
    /// A syntax error in that entry or an earlier one.
    pub fn find(text: &str, class: &str) -> Result<Option<LoginModule>, &'static str> {
        let mut tokens = Tokens(text);
        while Tokens(tokens.0).next()?.is_some() {
            let module = LoginModule::take(&mut tokens)?;
            if module.class == class {
                return Ok(Some(module));
            }
        }
        Ok(None)
    }

    /// Parses a JAAS file into the name and entries of each section. A section has the form `SECTION { ENTRY … };`.
    ///
    /// # Errors
    /// A syntax error.
    pub fn sections(file: &str) -> Result<Vec<(String, Vec<LoginModule>)>, &'static str> {
        let (mut tokens, mut sections) = (Tokens(file), Vec::new());
        while let Some(name) = tokens.next()? {
            if name == ";" {
                continue;
            }
            if tokens.next()?.as_deref() != Some("{") {
                return Err("expected `{` after the JAAS section name");
            }
            let mut modules = Vec::new();
            while Tokens(tokens.0).next()?.as_deref() != Some("}") {
                modules.push(LoginModule::take(&mut tokens)?);
            }
            tokens.next()?;
            sections.push((name, modules));
        }
        Ok(sections)
    }

    /// The entry as a value of `sasl.jaas.config`, including its passwords.
    #[must_use]
    pub fn to_setting(&self) -> String {
        let quoted = |text: &str| format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\\\""));
        let options: Vec<_> =
            self.options.iter().map(|(name, value)| format!("{}={}", quoted(name), quoted(value))).collect();
        format!("{} required {};", quoted(&self.class), options.join(" "))
    }

    fn take(tokens: &mut Tokens<'_>) -> Result<LoginModule, &'static str> {
        let class = tokens.next()?.ok_or("the JAAS entry is empty")?;
        let flag = tokens.next()?.ok_or("the JAAS entry has no control flag after the login module class")?;
        if !["required", "requisite", "sufficient", "optional"].iter().any(|f| flag.eq_ignore_ascii_case(f)) {
            return Err("expected a control flag such as `required` after the login module class");
        }
        let mut options = Vec::new();
        loop {
            let name = tokens.next()?.ok_or("the JAAS entry does not end with a semicolon")?;
            if name == ";" {
                break;
            }
            if tokens.next()?.as_deref() != Some("=") {
                return Err("expected `=` after the JAAS option name");
            }
            options.push((name, tokens.next()?.ok_or("a JAAS option has no value")?));
        }
        let class = class.rsplit('.').next().unwrap_or_default().to_owned();
        Ok(LoginModule { class, options })
    }

    /// Returns the value of an option.
    #[must_use]
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.iter().find(|(of, _)| of == name).map(|(_, value)| value.as_str())
    }

    /// Iterates over the users and passwords of a broker's entry, which are written as `user_alice="secret"`.
    pub fn users(&self) -> impl Iterator<Item = (&str, &str)> {
        self.options.iter().filter_map(|(name, value)| Some((name.strip_prefix("user_")?, value.as_str())))
    }
}

struct Tokens<'a>(&'a str);

impl Tokens<'_> {
    /// Returns the next token: a word, an unquoted string or one of `=;{}`. Skips comments.
    fn next(&mut self) -> Result<Option<String>, &'static str> {
        self.0 = self.0.trim_start();
        while let Some((start @ ("//" | "/*"), comment)) = self.0.split_at_checked(2) {
            let end = if start == "//" { comment.split_once(['\n', '\r']) } else { comment.split_once("*/") };
            self.0 = end.map_or("", |(_, rest)| rest.trim_start());
        }
        let Some(first) = self.0.chars().next() else { return Ok(None) };
        match first {
            '=' | ';' | '{' | '}' => {
                self.0 = &self.0[1..];
                Ok(Some(first.to_string()))
            }
            '"' | '\'' => {
                let (mut out, mut chars) = (String::new(), self.0[1..].char_indices());
                while let Some((at, c)) = chars.next() {
                    match c {
                        '\\' => out.extend(chars.next().map(|(_, c)| c)),
                        c if c == first => {
                            self.0 = &self.0[1 + at + c.len_utf8()..];
                            return Ok(Some(out));
                        }
                        c => out.push(c),
                    }
                }
                Err("the JAAS entry has an unterminated quoted string")
            }
            _ => {
                let end =
                    self.0.find(|c: char| c.is_whitespace() || "=;{}\"".contains(c)).unwrap_or(self.0.len());
                let (word, rest) = self.0.split_at(end);
                self.0 = rest;
                Ok(Some(word.to_owned()))
            }
        }
    }
}
