# What an administrator does in a new Redmine: rails runner redmine_setup.rb API_KEY
Redmine::DefaultData::Loader.load("en")
Setting.rest_api_enabled = "1"
Setting.notified_events = []
Project.create!(name: "Shop", identifier: "shop", is_public: true)
User.anonymous
admin = User.find_by!(login: "admin")
admin.update!(must_change_passwd: false)
Token.create!(user: admin, action: "api").update_column(:value, ARGV.fetch(0))
