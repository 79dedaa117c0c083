# Many developers' Git configurations ignore files with these names.
printf '%s\n' FROM_DOTENV=dotenv EXPORTED=dotenv >.env
printf '%s\n' OVER_IMAGE=file OVER_FILE=file LAST_FILE=first 'EXPANDED=${FROM_DOTENV}' "QUOTED='\$HOME'" >first.env
printf '%s\n' LAST_FILE=second >second.env
