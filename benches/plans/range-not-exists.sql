select count(*) as customers from customer
where not exists (select 1 from supplier where s_acctbal between c_acctbal - 0.5 and c_acctbal + 0.5)
